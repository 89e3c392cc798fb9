<script lang="ts">
  import { onDestroy } from 'svelte'
  import PlanView from '$/act/PlanView.svelte'
  import { type Plan, toast } from '$/act/act.svelte'
  import { type Change, type Objects, Problem, problemOf, send } from '$/api/client'
  import { Work, complete, preview } from '$/flow/flow.svelte'
  import { moment } from '$/format'
  import { stopVMs } from '$/pages/vms/actions'
  import type { Guest } from '$/pages/vms/guest'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Inputs from '$/parts/Inputs.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import type { Draft, Input } from '$/parts/form'
  import texts from '$/texts/en/backupflows'
  import backups from '$/texts/en/backups'
  import parts from '$/texts/en/parts'
  import type { Backup } from './backup'
  import type { Started } from './restore'

  let { guest, backup, started }: { guest: Guest; backup: Backup; started: (restore: Started) => void } = $props()

  const t = texts.restore
  const { vm, instance } = $derived(guest)
  const query = $derived({ tenant: vm.tenant ?? 'default' })
  const work = new Work()
  let draft = $state<Draft>({ safety: true, start: true, new_addresses: false, salvage: false, confirm: '' })
  let left = false
  onDestroy(() => (left = true))

  const inputs = $derived<Input[]>([
    { field: 'safety', type: 'check', label: t.safety, hint: t.safetyHint },
    { field: 'start', type: 'check', label: backups.start },
    { field: 'new_addresses', type: 'check', label: backups.newAddresses },
    { field: 'salvage', type: 'check', label: backups.salvage, hint: backups.salvageHint, shown: () => !!backup.damage },
    { field: 'confirm', label: parts.act.type(vm.name) },
  ])
  const change = $derived<Change>({
    method: 'POST',
    path: `/v1/backups/${backup.name}/restore`,
    query,
    body: { name: vm.name, replace: true, start: draft.start, new_addresses: draft.new_addresses || undefined, salvage: draft.salvage || undefined },
  })
  const plan = preview(
    () => ({ change, revision: vm.modified, state: instance?.state }),
    async ({ change }) => (await send<Plan>(change, { plan: true })).answer,
  )
  const reason = $derived(draft.confirm === vm.name ? plan.problem?.message : parts.act.type(vm.name))

  async function takeSafetyBackup(): Promise<void> {
    const safety = plan.answer?.changes?.some(({ after }) => (after as Objects['Volume'] | undefined)?.restored_from)
    try {
      await complete({ method: 'POST', path: `/v1/vms/${vm.name}/backup`, query, body: { store: backup.store, safety } })
    } catch (cause) {
      const { message, code } = problemOf(cause)
      throw new Problem({ code, message: t.safetyFailed(message), next: t.safetyNext })
    }
  }

  let unanswered: { change: Change; key: string } | undefined // is repeated as it was, so that it applies once

  async function restore(): Promise<void> {
    const { name } = vm
    const request = unanswered ?? { change, key: crypto.randomUUID() }
    if (draft.safety && !unanswered) await takeSafetyBackup()
    if (left) return toast(t.abandoned(name), { bad: true })
    try {
      const { answer, index } = await send<Objects['Restored']>(request.change, { key: request.key })
      started({ index, volumes: answer.volumes ?? [], notes: answer.hints ?? answer.notes ?? [] })
    } catch (cause) {
      unanswered = problemOf(cause).code === 'unknown' ? request : undefined
      throw cause
    }
  }
</script>

<p>{t.summary(vm.name, backup.name, moment(backup.time))} {backup.damage ? backups.damagedAbout : ''}</p>
{#if work.problem}<ProblemView problem={work.problem} />{/if}
{#if work.busy}
  <p role="status">{draft.safety ? t.saving : parts.act.working}</p>
{:else}
  {#if plan.problem?.code === 'conflict' && vm.power !== 'off' && !vm.protected}
    <p role="status">{t.mustStop(vm.name)}</p>
    <p class="soft">{plan.problem.message}</p>
    <div class="flow-buttons"><Button look="primary" icon="stop" onclick={() => stopVMs([vm])}>{t.stop(vm.name)}</Button></div>
  {:else if plan.problem && vm.power === 'off' && ['running', 'stopping'].includes(instance?.state ?? '')}
    <p role="status">{t.stopping(vm.name)}</p>
  {:else if plan.problem}
    <ProblemView problem={plan.problem} />
  {:else}
    <Card><div class="plan"><PlanView plans={plan.answer && [plan.answer]} /></div></Card>
  {/if}
  <Card><div class="flow-fields"><Inputs {inputs} bind:draft /></div></Card>
  <div class="flow-buttons bar">
    <Button look="danger" {reason} busy={!plan.answer && !reason} onclick={() => work.run(restore)}>{t.confirm}</Button>
  </div>
{/if}

<style>
  .plan {
    display: grid;
    gap: var(--space-3);
  }
  .bar {
    position: sticky;
    bottom: 0;
    padding: var(--space-2) 0;
    background: var(--page);
  }
</style>
