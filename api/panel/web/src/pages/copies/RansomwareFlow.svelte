<script lang="ts">
  import { untrack } from 'svelte'
  import { act } from '$/act/act.svelte'
  import type { Objects } from '$/api/client'
  import Flow from '$/flow/Flow.svelte'
  import Select from '$/flow/Select.svelte'
  import { remember } from '$/flow/flow.svelte'
  import { bytes, moment } from '$/format'
  import { follow } from '$/live/store.svelte'
  import RestoreReview from '$/pages/backups/RestoreReview.svelte'
  import { holdCopies } from '$/pages/backups/backup'
  import { followBackups } from '$/pages/backups/ofvm.svelte'
  import { toggleProtection } from '$/pages/trash/trash'
  import { backUpVMs, deleteVMs } from '$/pages/vms/actions'
  import { hrefOf, stateText, toneOf } from '$/pages/vms/guest'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import State from '$/parts/State.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import { refusal } from '$/session/can.svelte'
  import areas from '$/texts/en/areas'
  import restoreTexts from '$/texts/en/backupflows'
  import backupTexts from '$/texts/en/backups'
  import flow from '$/texts/en/flow'
  import texts from '$/texts/en/incidents'
  import trash from '$/texts/en/trash'
  import { forceStop } from './copies'

  let { vm }: { vm: Objects['VM'] } = $props()

  const t = texts.ransomware
  const { name, tenant = 'default' } = untrack(() => vm)
  const initial = { backup: '', chosen: false, testVM: '', tested: '', restoredAt: 0, unheld: false, wasProtected: untrack(() => !!vm.protected) }
  const { saved, reset } = remember(`ransomware/${name}`, tenant, initial)
  const backups = followBackups(() => vm)
  const vms = follow('vm')
  const instances = follow('instance')
  const snapshots = follow('snapshot')
  const volumes = follow('volume')
  const replicas = follow('replica')

  const guestOf = (vm: Objects['VM']) => ({ vm, instance: instances.get(vm.id ?? '') })
  const usable = $derived(backups.items.filter((one) => one.state === 'ready'))
  const labelOf = (one: Objects['Backup']): string =>
    [moment(one.time), one.name, t.added(bytes(one.added_bytes ?? 0)), one.anomaly && t.beforeAnomaly].filter(Boolean).join(' · ')
  // The newest backup is never the default: it is the likeliest to be ruined.
  const backup = $derived(usable.find((one) => one.name === saved.backup) ?? usable.findLast((one) => one.anomaly))
  const testVM = $derived(vms.items.find((one) => one.id === saved.testVM))

  const ownSnapshots = $derived(snapshots.items.filter((one) => one.vm_id === vm.id))
  const held = $derived(usable.some((one) => one.held_at) || ownSnapshots.some((one) => one.held))
  const mustHold = $derived(!held && !saved.unheld && usable.length + ownSnapshots.length > 0)
  const disks = $derived((vm.disks ?? []).flatMap(({ volume }) => volumes.get(`${tenant}/${volume}`) ?? []))
  const stored = $derived(replicas.items.filter((one) => disks.some(({ id }) => id === one.of_id)))
  const filled = $derived(disks.every(({ id }) => stored.some((one) => one.of_id === id && one.state === 'ready')))

  const step = $derived.by(() => {
    if (saved.restoredAt) return !filled || !disks.some(({ created = 0 }) => created >= saved.restoredAt) ? 'restore' : held ? 'finish' : 'done'
    if (saved.chosen && backup) return 'restore'
    return mustHold || vm.power !== 'off' ? 'contain' : 'choose'
  })

  function startTest(): void {
    const from = backup?.name ?? ''
    const path = `/v1/backups/${from}/restore`
    const testCopy = { start: true, no_network: true }
    act({
      title: t.test,
      verb: t.test,
      done: backupTexts.restoring,
      choices: [{ name: 'name', label: backupTexts.newName, value: `${name}-test` }],
      steps: [{ name: from, change: ({ name }) => ({ method: 'POST', path, query: { tenant }, body: { name, ...testCopy } }) }],
      then: ([answer]) => {
        saved.testVM = (answer as Objects['Restored']).vm?.id ?? ''
        saved.tested = from
      },
    })
  }
</script>

{#snippet stateOf(vm: Objects['VM'])}<State tone={toneOf(guestOf(vm))} text={stateText(guestOf(vm))} />{/snippet}

<Flow
  title={t.title(name)}
  above={{ title: areas.overview.title, href: '/' }}
  steps={t.steps}
  {step}
  {reset}
  loaded={backups.loaded && volumes.loaded && replicas.loaded}
  problem={backups.problem}
>
  {#if step === 'contain'}
    <p>{held ? t.alreadyHeld : t.contain}</p>
    <p class="soft">{t.keys}</p>
    <div class="flow-buttons">
      {#if mustHold}<Button look="primary" onclick={() => holdCopies(vm, false)}>{backupTexts.hold.verb}</Button>{/if}
      {#if vm.power !== 'off'}
        <Button look={mustHold ? 'plain' : 'primary'} onclick={() => forceStop([{ tenant, vm: name }])}>{texts.stopVerb}</Button>
      {:else}
        <Button onclick={() => (saved.unheld = true)}>{t.withoutHold}</Button>
      {/if}
      <Button href="/keys" reason={refusal('list', 'api_key')}>{t.openKeys}</Button>
      {#if held || usable.some((one) => one.anomaly)}<Button onclick={() => holdCopies(vm, true)}>{t.falseAlarm}</Button>{/if}
    </div>
  {:else if step === 'choose' && !usable.length}
    <p>{t.none(name)}</p>
    <div class="flow-buttons"><Button href="{hrefOf(vm)}/snapshots">{t.snapshots}</Button></div>
  {:else if step === 'choose'}
    {const reason = $derived(testVM ? t.deleteFirst : backup ? undefined : t.chooseFirst)}
    {const tested = $derived(saved.tested === backup?.name)}
    <p>{t.choose}</p>
    <Card>
      <Select
        label={t.backup}
        empty={backup ? undefined : flow.choose}
        options={Object.fromEntries(usable.map((one) => [one.name, labelOf(one)]))}
        bind:value={() => backup?.name ?? '', (value) => (saved.backup = value)}
      />
    </Card>
    {#if testVM}<p role="status">{t.testing(testVM.name, saved.tested)} {@render stateOf(testVM)}</p>{/if}
    <div class="flow-buttons">
      {#if testVM}
        <Button look="primary" icon="console" href="{hrefOf(testVM)}/console">{t.console}</Button>
        <Button onclick={() => deleteVMs([testVM])}>{t.deleteTest}</Button>
      {:else}
        <Button look={tested ? 'plain' : 'primary'} {reason} onclick={startTest}>{t.test}</Button>
      {/if}
      <Button look={tested && !testVM ? 'primary' : 'plain'} {reason} onclick={() => (saved.chosen = true)}>{t.use}</Button>
    </div>
  {:else if step === 'restore' && saved.restoredAt}
    <p role="status">{restoreTexts.restore.running}</p>
    <Warnings warnings={stored.filter((one) => one.state === 'failed').flatMap((one) => one.reason ?? [])} />
  {:else if step === 'restore' && vm.protected}
    <p>{t.protected(name)}</p>
    <div class="flow-buttons"><Button look="primary" onclick={() => toggleProtection('vm', vm)}>{trash.unprotect}</Button></div>
  {:else if step === 'restore' && backup}
    <p>{t.newerExpected}</p>
    <RestoreReview guest={guestOf(vm)} {backup} started={({ index }) => (saved.restoredAt = index)} />
  {:else}
    <p>{held ? t.finish : t.done(name)}</p>
    <p role="status">{name}: {@render stateOf(vm)}</p>
    <div class="flow-buttons">
      <Button href={hrefOf(vm)}>{flow.openVM}</Button>
      {#if saved.wasProtected && !vm.protected}<Button onclick={() => toggleProtection('vm', vm)}>{trash.protect}</Button>{/if}
      {#if held}
        <Button look="primary" onclick={() => backUpVMs([vm])}>{backupTexts.backUp}</Button>
        <Button onclick={() => holdCopies(vm, true)}>{backupTexts.endHold.verb}</Button>
      {/if}
    </div>
  {/if}
</Flow>
