<script lang="ts">
  import { untrack } from 'svelte'
  import { bytes, moment } from '$/format'
  import { follow } from '$/live/store.svelte'
  import { defaultFirst, usableStorage } from '$/pages/storage/usable.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import State from '$/parts/State.svelte'
  import { refusal } from '$/session/can.svelte'
  import areas from '$/texts/en/areas'
  import t from '$/texts/en/backups'
  import BackupFiles from './BackupFiles.svelte'
  import { copy, keep, look, perform, restore, span, stateOf, takenNameOf, testOf, typeOf, verificationOf } from './backup'
  import { restoreInPlace } from './restore'

  let { tenant, name, tab = '' }: { tenant: string; name: string; tab?: string } = $props()

  const backups = follow('backup', untrack(() => `tenant=${tenant}&search=${name}`))
  const vms = follow('vm')
  const usable = usableStorage(() => tenant)
  const backup = $derived(backups.get(`${tenant}/${name}`))
  const reason = (verb: string): string | undefined => refusal(verb, 'backup', tenant, name) ?? (backup?.state === 'ready' ? undefined : t.notReady)
  const above = { title: t.title, href: '/backups/all' }
</script>

<ObjectPage kind="backup" {name} {tenant} {tab} {above} object={backup} list={backups} tabs={[{ id: 'files', title: t.files }]} why fixed>
  {#snippet state(b)}<State {...look(stateOf(b))} />{/snippet}
  {#snippet actions(b)}
    {const vm = $derived(takenNameOf(b, vms.items))}
    <Button icon="history" reason={reason('restore')} onclick={() => restore(b, vm)}>{t.restore}</Button>
    {#if vm}<Button href={restoreInPlace({ tenant, name: vm }, name)} reason={reason('restore')}>{areas.backups.restore}</Button>{/if}
    <Button icon="play" reason={reason('restore')} onclick={() => perform('test', b)}>{t.verbs.test}</Button>
    <Button icon="check" reason={reason('verify')} onclick={() => perform('verify', b)}>{t.verbs.verify}</Button>
    <Button reason={reason('restore')} onclick={() => copy(b, defaultFirst(usable.stores))}>{t.copy}</Button>
    {const kept = $derived(b.held_at ? b.also_kept : b.kept)}
    <Button reason={reason('delete')} onclick={() => (kept ? perform('release', b) : keep(b))}>{kept ? t.verbs.release : t.keep}</Button>
    <Button icon="delete" reason={refusal('delete', 'backup', tenant, name)} onclick={() => perform('delete', b)}>{t.verbs.delete}</Button>
  {/snippet}
  {#snippet children(b)}
    {#if tab === 'files'}
      {#key b.id}<BackupFiles {tenant} {name} />{/key}
    {:else}
      <Card>
        <Facts
          facts={[
            { name: t.problem, value: b.reason ?? b.damage, hidden: !b.reason && !b.damage },
            { name: t.vm, value: b.vm },
            { name: t.type, value: b.safety ? t.safetyAbout : typeOf(b) },
            { name: t.time, value: moment(b.time) },
            { name: t.store, value: b.store },
            { name: t.policy, value: b.policy, hidden: !b.policy },
            { name: t.disks, value: b.disks?.map((d) => `${d.name} (${bytes(d.size_bytes)})`).join(', '), hidden: !b.disks },
            { name: t.excludedDisks, value: b.excluded_disks?.join(', '), hidden: !b.excluded_disks },
            { name: t.kept, value: b.note ?? t.keptAbout, hidden: !b.kept },
            { name: t.consistency, value: b.stopped ? t.stopped : b.quiesced ? t.quiesced : t.crashConsistent, hidden: !b.manifest },
            { name: t.data, value: bytes(b.data_bytes ?? 0) },
            { name: t.read, value: bytes(b.read_bytes ?? 0) },
            { name: t.fullRead, value: b.full_read, hidden: !b.full_read },
            { name: t.added, value: bytes(b.added_bytes ?? 0) },
            { name: t.duration, value: span(b.duration_ns), hidden: !b.duration_ns },
            { name: t.locked, value: moment(b.locked_until), hidden: !b.locked_until },
            { name: t.verified, value: verificationOf(b), hidden: !b.verified_at },
            { name: t.lastTest, value: `${testOf(b.test)}: ${b.test?.detail}`, hidden: !b.test },
          ]}
        />
      </Card>
    {/if}
  {/snippet}
</ObjectPage>
