<script lang="ts">
  import { untrack } from 'svelte'
  import type { Objects } from '$/api/client'
  import Flow from '$/flow/Flow.svelte'
  import Select from '$/flow/Select.svelte'
  import { remember } from '$/flow/flow.svelte'
  import { moment } from '$/format'
  import { follow } from '$/live/store.svelte'
  import { hrefOf, stateText, toneOf } from '$/pages/vms/guest'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Rows from '$/parts/Rows.svelte'
  import State from '$/parts/State.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import { route } from '$/route.svelte'
  import areas from '$/texts/en/areas'
  import texts from '$/texts/en/backupflows'
  import flow from '$/texts/en/flow'
  import RestoreReview from './RestoreReview.svelte'
  import { look, stateOf, typeOf } from './backup'
  import { followBackups } from './ofvm.svelte'
  import { type Started, progressOf, restoreInPlace } from './restore'

  let { vm }: { vm: Objects['VM'] } = $props()

  const t = texts.restore
  const { name, tenant = 'default' } = untrack(() => vm)
  const { saved, reset } = remember(`restore/${name}`, tenant, { backup: '', started: null as Started | null })
  const backups = followBackups(() => vm)
  const volumes = follow('volume')
  const replicas = follow('replica')
  const instances = follow('instance')

  // A link to a backup starts a new restore, but a reload does not.
  let selected = $state(route.query.get('backup') ?? '')
  if (route.query.has('backup')) reset()
  $effect(() => untrack(() => route.go(restoreInPlace(vm), { replace: true })))

  const usable = $derived(backups.items.filter((one) => one.state === 'ready'))
  const options = $derived(usable.map((one) => [one.name, [moment(one.time), typeOf(one), one.store, look(stateOf(one)).text].join(' · ')]))
  const choice = $derived(usable.find((one) => one.name === (selected || backups.newest))?.name ?? '')
  const backup = $derived(usable.find((one) => one.name === saved.backup))

  const guest = $derived({ vm, instance: instances.get(vm.id ?? '') })
  const disks = $derived(saved.started ? progressOf(saved.started, (volume) => volumes.get(`${tenant}/${volume}`), replicas.items) : [])
  const step = $derived.by(() => {
    if (!saved.started) return backup ? 'review' : 'backup'
    const starting = vm.power !== 'off' && guest.instance?.state !== 'running'
    return starting || disks.some((disk) => disk.state !== 'ready') ? 'restore' : 'done'
  })
</script>

<Flow
  title={t.title(name)}
  above={{ title: name, href: `${hrefOf(vm)}/backups` }}
  steps={t.steps}
  {step}
  {reset}
  loaded={backups.loaded && volumes.loaded && replicas.loaded}
  problem={backups.problem ?? volumes.problem ?? replicas.problem}
>
  {#if saved.started}
    <p role="status">{step === 'done' ? t.done(name, saved.backup) : t.running}</p>
    <Warnings warnings={[...saved.started.notes, ...disks.filter((disk) => disk.salvaged).map((disk) => t.salvaged(disk.name))]} />
    <Card>
      <Rows
        heads={t.heads}
        empty={t.noDisks}
        rows={disks.map((disk) => [{ text: disk.name, href: `/volumes/${tenant}/${disk.name}` }, look(disk.state), { text: disk.reason }])}
      />
    </Card>
    <p>{name}: <State tone={toneOf(guest)} text={stateText(guest)} /> {guest.instance?.reason ?? ''}</p>
    <div class="flow-buttons"><Button look={step === 'done' ? 'primary' : 'plain'} href={hrefOf(vm)}>{flow.openVM}</Button></div>
  {:else if backup}
    <RestoreReview {guest} {backup} started={(started) => (saved.started = started)} />
  {:else if usable.length}
    <p>{t.about}</p>
    <Card>
      <Select
        label={t.steps.backup}
        empty={choice ? undefined : flow.choose}
        options={Object.fromEntries(options)}
        bind:value={() => choice, (value) => (selected = value)}
      />
    </Card>
    <div class="flow-buttons">
      <Button look="primary" reason={choice ? undefined : t.choose} onclick={() => (saved.backup = choice)}>{flow.next}</Button>
    </div>
  {:else}
    <p>{t.none(name)}</p>
    <div class="flow-buttons"><Button href="/setup/backups">{areas.backups.setUp}</Button></div>
  {/if}
</Flow>
