<script lang="ts">
  import { untrack } from 'svelte'
  import type { Objects } from '$/api/client'
  import Steps from '$/flow/Steps.svelte'
  import { remember } from '$/flow/flow.svelte'
  import { deleteObjects } from '$/form/actions'
  import { createHref } from '$/form/href'
  import { useAttention } from '$/health/attention.svelte'
  import { readable } from '$/health/finding'
  import { follow } from '$/live/store.svelte'
  import { forceStop, recoverAll } from '$/pages/copies/copies'
  import AddNode from '$/pages/nodes/AddNode.svelte'
  import ConfirmOff from '$/pages/nodes/ConfirmOff.svelte'
  import { remove } from '$/pages/nodes/node'
  import { deleteVolumes } from '$/pages/storage/volume'
  import { startVMs } from '$/pages/vms/actions'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import { refusal } from '$/session/can.svelte'
  import { session } from '$/session/session.svelte'
  import copies from '$/texts/en/copies'
  import t from '$/texts/en/incidents'
  import nodeTexts from '$/texts/en/nodes'
  import IncidentRows from './IncidentRows.svelte'

  interface Props {
    incident: Objects['Incident']
    onRemoved?: (cause: Objects['IncidentCause']) => void
    dismiss?: () => void
  }
  let { incident, onRemoved, dismiss }: Props = $props()

  const cause = untrack(() => incident.cause)
  const { kind, name } = cause
  const attention = useAttention()
  const nodes = follow('node')
  const pools = follow('pool')
  const vms = follow('vm')
  const volumes = kind === 'pool' ? follow('volume') : undefined
  // A recovery leaves a stopped VM off, so the card offers to start those that it has stopped.
  const { saved } = remember(`incident/${kind}/${name}/${cause.node}`, '', { stopped: [] as string[] })
  let dialog = $state<'confirm' | 'add'>()

  const keyOf = ({ tenant, vm }: Objects['IncidentVM']): string => `${tenant}/${vm}`
  const rows = $derived(incident.vms ?? [])
  const having = (...outcomes: string[]) => rows.filter(({ outcome, may_run }) => !may_run && outcomes.includes(outcome))
  const running = $derived(rows.filter((row) => row.may_run))
  const lost = $derived(having('recoverable', 'needs_choice', 'copy_unreachable', 'no_copy'))
  const recoverable = $derived(having('recoverable', 'copy_unreachable').length)
  const toStart = $derived.by(() => {
    const stopped = having('recovered').map(keyOf).filter((key) => saved.stopped.includes(key))
    return stopped.flatMap((key) => vms.get(key) ?? []).filter((vm) => vm.power === 'off')
  })
  const step = $derived(toStart.length && incident.step !== 'confirm' ? 'recover' : incident.step)

  const node = $derived(kind === 'node' ? nodes.get(name) : undefined)
  const pool = $derived(kind === 'pool' && !cause.node ? pools.get(name) : undefined)
  const targets = $derived(kind === 'node' ? [] : pools.items.map((one) => one.name).filter((other) => other !== name))
  const left = $derived(volumes?.items.filter((volume) => volume.pool === name) ?? [])
  const manages = $derived(!session.tenants.length && kind !== 'volume')
  const waiting = $derived(having('recoverable', 'restoring').length > 0 || rows.some((row) => row.pinned || row.locked))
  // A copy that stays unreachable must not keep the failed node in the cluster.
  const settled = $derived(step !== 'confirm' && !toStart.length && !waiting)
  // A pool cannot be removed while a VM still waits for its disk there, so its other volumes may as well stay.
  const removable = $derived(manages && settled && (kind === 'node' || !lost.length))
  const steps = $derived.by(() => {
    const { confirm, recover, replace } = t.steps
    const shown: Record<string, string> = !manages ? { confirm, recover } : cause.node ? { confirm, recover, replace } : t.steps
    return shown
  })
  const finished = $derived(!(step in steps))

  const title = $derived.by(() => {
    const failed = t.titles[kind]?.(name) ?? name
    if (kind === 'node' && step === 'confirm') return t.unreachable(name)
    if (cause.node) return t.onNode(failed, cause.node)
    return step === 'replace' ? t.removedTitle(kind, name) : failed
  })
  const reason = $derived(attention.findings.find((one) => one.kind === kind && one.name === name && one.level === 'critical')?.reason)
  const advice = $derived.by(() => {
    if (finished) return t.leftToAdmin
    if (step === 'recover' && !lost.length && rows.some((row) => row.locked)) return t.locked
    if (!manages && kind === 'node' && step === 'confirm') return t.askToConfirm(name)
    return cause.node && step === 'replace' ? t.replaceDisk : t.advice[`${kind} ${step}`]
  })
  const lookAt = (own: string) => (step === own ? 'primary' : 'plain')

  function stop(): void {
    const keys = running.map(keyOf)
    forceStop(running, () => (saved.stopped = [...saved.stopped, ...keys]))
  }

  function recover(): void {
    recoverAll({ items: lost }, targets)
  }
</script>

<Card {title} tone={running.length || lost.length ? 'bad' : 'warn'}>
  {#snippet more()}<Steps {steps} step={finished ? 'done' : step} />{/snippet}
  <div class="body">
    <p>{advice} {#if having('no_copy').length}<strong>{t.withoutCopy(having('no_copy').length)}</strong>{/if}</p>
    {#if reason && step === 'confirm'}<p class="soft">{readable(reason)}</p>{/if}
    <div class="buttons">
      {#if step === 'confirm' && kind !== 'node'}
        <Button look="primary" reason={refusal('stop', 'vm')} onclick={stop}>{t.stop(running.length)}…</Button>
      {:else if step === 'confirm' && manages}
        <Button look="primary" reason={refusal('stop', 'node', '', name)} onclick={() => (dialog = 'confirm')}>{nodeTexts.off.start}</Button>
      {/if}
      {#if recoverable}
        <Button look={lookAt('recover')} icon="history" reason={refusal('revert', 'vm')} onclick={recover}>{copies.recoverAll(recoverable)}</Button>
      {/if}
      {#if toStart.length}<Button look="primary" icon="play" onclick={() => startVMs(toStart)}>{t.start(toStart.length)}</Button>{/if}
      {#if removable}
        {const button = $derived({ look: lost.length || node ? 'plain' : lookAt('remove'), reason: refusal('delete', kind, '', name) } as const)}
        {#if node}
          <Button {...button} onclick={() => remove(node, () => onRemoved?.(cause), rows.length > 0 && !lost.length)}>{t.removeNode}</Button>
        {:else if pool && left.length}
          <Button {...button} onclick={() => deleteVolumes(left)}>{t.deleteVolumes(left.length)}</Button>
        {:else if pool}
          <Button {...button} onclick={() => deleteObjects('pool', [pool], () => onRemoved?.(cause))}>{t.removePool}</Button>
        {/if}
      {/if}
      {#if manages && kind === 'node' && step !== 'confirm'}
        <Button look={lookAt('replace')} reason={refusal('create', 'join_token')} onclick={() => (dialog = 'add')}>{nodeTexts.add.title}</Button>
      {:else if manages && !cause.node && step !== 'confirm'}
        <Button look={lookAt('replace')} reason={refusal('create', 'pool')} href={createHref('pool')}>{t.addPool}</Button>
      {/if}
      {#if manages && (node || pool || cause.node)}<Button look="quiet" href="/{kind}s/{name}">{t.open(name)}</Button>{/if}
      {#if dismiss}<Button look="quiet" onclick={dismiss}>{t.dismiss}</Button>{/if}
    </div>
    {#if rows.length}<IncidentRows {rows} {targets} />{/if}
  </div>
</Card>
{#if dialog === 'confirm' && node}<ConfirmOff {node} close={() => (dialog = undefined)} />{/if}
{#if dialog === 'add'}<AddNode close={() => (dialog = undefined)} />{/if}

<style>
  .body {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--space-3);
    overflow-wrap: anywhere;
  }
  .buttons {
    display: flex;
    flex-wrap: wrap;
    gap: var(--space-2);
  }
</style>
