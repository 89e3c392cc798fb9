<script lang="ts">
  import type { Objects } from '$/api/client'
  import CreateButton from '$/form/CreateButton.svelte'
  import { rowActions } from '$/form/actions'
  import { bytes } from '$/format'
  import { follow } from '$/live/store.svelte'
  import UsableList from '$/pages/storage/UsableList.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows from '$/parts/Rows.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import Time from '$/parts/Time.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import type { Column } from '$/parts/table'
  import { refusal } from '$/session/can.svelte'
  import { session } from '$/session/session.svelte'
  import { settings } from '$/settings.svelte'
  import areas from '$/texts/en/areas'
  import t from '$/texts/en/backups'
  import {
    type Backup, exclusionsOf, keyOf, look, newestFirst, restoreMany, retentionOf, scheduleOf, selectionOf, span, stateOf, testOf, typeOf,
  } from './backup'
  import { followStatus } from './status.svelte'

  type Protection = Objects['VMBackupStatus']

  let { tab = '' }: { tab?: string } = $props()

  const [backups, policies] = [follow('backup'), follow('backup_policy')]
  const stores = follow('backup_store')
  const inTenant = (object: { tenant?: string }): boolean => !settings.tenant || object.tenant === settings.tenant
  const rows = $derived(newestFirst(backups.items.filter(inTenant)))

  let label = $state('')
  const target = $derived(session.tenant)
  const verdicts = followStatus(() => settings.tenant || '*')
  const { status, problem } = $derived(verdicts)

  function storeActions(name: string) {
    const store = stores.get(name)
    return store ? rowActions('backup_store', store) : []
  }

  const protectionColumns: Column<Protection>[] = [
    { id: 'vm', title: t.vm, value: (s) => s.vm },
    { id: 'protection', title: t.state, value: (s) => look(s.protection).text, cell: protection, width: 140 },
    { id: 'newest', title: t.newest, value: (s) => s.newest_at, cell: newest, width: 140, minor: true },
    { id: 'rpo', title: t.rpo, value: (s) => span(s.rpo_ns), width: 80, minor: true },
    { id: 'test', title: t.lastTest, value: (s) => testOf(s.test), width: 120, minor: true },
    { id: 'rto', title: t.rto, value: (s) => span(s.rto_ns), width: 80, minor: true },
    { id: 'change', title: t.change, value: (s) => s.daily_change_bytes, cell: change, width: 130, end: true, minor: true },
    { id: 'excluded', title: t.excluded, value: exclusionsOf, width: 120, minor: true },
    { id: 'reason', title: t.problem, value: (s) => s.reason, minor: true },
    { id: 'tenant', title: t.tenant, value: (s) => s.tenant, width: 110, minor: true, hidden: true },
  ]
  const columns: Column<Backup>[] = [
    { id: 'name', title: t.name, value: (b) => b.name },
    { id: 'state', title: t.state, value: (b) => look(stateOf(b)).text, cell: condition, width: 120 },
    { id: 'vm', title: t.vm, value: (b) => b.vm, minor: true },
    { id: 'type', title: t.type, value: typeOf, width: 130, minor: true },
    { id: 'time', title: t.time, value: (b) => b.time, cell: time, width: 130, minor: true },
    { id: 'store', title: t.store, value: (b) => b.store, width: 120, minor: true },
    { id: 'added', title: t.added, value: (b) => b.added_bytes, cell: added, width: 100, end: true, minor: true },
    { id: 'tenant', title: t.tenant, value: (b) => b.tenant, width: 110, minor: true },
  ]
</script>

{#snippet setUp(look: 'primary' | 'plain')}
  <Button icon="plus" {look} href="/setup/backups" reason={refusal('create', 'backup_policy', target)}>{areas.backups.setUp}</Button>
{/snippet}
{#snippet protection(s: Protection)}<State {...look(s.protection)} />{/snippet}
{#snippet newest(s: Protection)}{#if s.newest_at}<Time at={s.newest_at} />{/if}{/snippet}
{#snippet change(s: Protection)}{s.daily_change_bytes ? bytes(s.daily_change_bytes) : ''}{/snippet}
{#snippet condition(b: Backup)}<State {...look(stateOf(b))} title={b.reason ?? b.damage} />{/snippet}
{#snippet time(b: Backup)}<Time at={b.time} />{/snippet}
{#snippet added(b: Backup)}{bytes(b.added_bytes ?? 0)}{/snippet}

<Page
  title={t.title}
  base="/backups"
  fill={tab !== 'settings'}
  tabs={[{ id: '', title: t.protection }, { id: 'all', title: t.title, count: rows.length }, { id: 'settings', title: t.settings }]}
>
  {#snippet actions()}
    {#if tab === 'all'}
      {const reason = $derived(refusal('restore', 'backup', target))}
      <input type="text" aria-label={t.labelFilter} title={t.labelFilter} placeholder={t.labelExample} bind:value={label} />
      <Button icon="history" {reason} onclick={() => restoreMany(target, label.trim(), false)}>{t.restoreMissing}</Button>
      <Button icon="history" {reason} onclick={() => restoreMany(target, label.trim(), true)}>{t.restoreLost}</Button>
    {/if}
    {@render setUp('primary')}
  {/snippet}
  {#if problem}<ProblemView {problem} />{/if}
  <Warnings warnings={status?.hints ?? status?.warnings ?? []} />
  {#if tab === 'all'}
    <Table name="backups" label={t.title} {rows} {columns} loaded={backups.loaded} {keyOf} href={(b) => `/backups/${keyOf(b)}`}>
      {#snippet empty()}<p>{t.none}</p>{@render setUp('plain')}{/snippet}
    </Table>
  {:else if tab === 'settings'}
    <Card title={t.stores}>
      {#snippet more()}<Button icon="plus" href="/setup/backups" reason={refusal('create', 'backup_store')}>{t.newStore}</Button>{/snippet}
      {#if stores.problem?.status === 403}
        <UsableList of="stores" />
      {:else}
        <Rows
          heads={[t.name, t.state, t.title, t.used, t.dedup, t.growth, '']}
          empty={t.noStores}
          rows={(status?.stores ?? []).map((s) => [
            { text: s.store, href: `/backup-stores/${s.store}` },
            look(s.state),
            { text: s.backups },
            { text: bytes(s.used_bytes) },
            { text: s.dedup_ratio?.toFixed(1) },
            { text: `${(s.daily_growth_bytes ?? 0) < 0 ? '-' : ''}${bytes(Math.abs(s.daily_growth_bytes ?? 0))}` },
            { acts: storeActions(s.store) },
          ])}
        />
      {/if}
    </Card>
    <Card title={t.policies}>
      {#snippet more()}<CreateButton kind="backup_policy" look="plain" />{/snippet}
      <Rows
        heads={[t.name, t.vms, t.store, t.schedule, t.keep, '']}
        empty={t.noPolicies}
        rows={policies.items.filter(inTenant).map((p) => [
          { text: p.name, href: `/backup-policies/${keyOf(p)}` },
          ...[selectionOf(p), p.store, scheduleOf(p), retentionOf(p)].map((text) => ({ text })),
          { acts: rowActions('backup_policy', p) },
        ])}
      />
    </Card>
  {:else}
    <Table
      name="protection"
      label={t.protection}
      rows={status?.vms ?? []}
      columns={protectionColumns}
      loaded={!!status || !!problem}
      keyOf={(s) => `${s.tenant}/${s.vm}`}
      href={(s) => `/vms/${s.tenant}/${s.vm}/backups`}
    >
      {#snippet empty()}<p>{t.noVMs}</p><Button icon="plus" href="/vms/new">{areas.vms.create}</Button>{/snippet}
    </Table>
  {/if}
</Page>
