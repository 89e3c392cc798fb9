<script lang="ts">
  import type { Objects } from '$/api/client'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import FormDialog from '$/parts/FormDialog.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import ShownOnce from '$/parts/ShownOnce.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import Time from '$/parts/Time.svelte'
  import type { Column } from '$/parts/table'
  import { route } from '$/route.svelte'
  import { can } from '$/session/can.svelte'
  import access from '$/texts/en/access'
  import t from '$/texts/en/keys'
  import { ending, where } from '../access'
  import { createKey, deleteKeys, inputsOf, stateOf } from './key'

  type Key = Objects['APIKey']

  const keys = follow('api_key')
  const roles = follow('role')
  const tenants = follow('tenant')
  const users = follow('user')
  const create = $derived(can('create', 'api_key'))
  const soon = $derived(keys.items.filter((key) => ending(key.expires)))

  let shown = $state.raw<{ name: string; key: string } | undefined>()

  const columns: Column<Key>[] = [
    { id: 'name', title: t.name, value: (key) => key.name },
    { id: 'role', title: t.role, value: (key) => key.role, width: 130 },
    { id: 'owner', title: t.owner, value: (key) => key.owner || t.ownerCluster, minor: true },
    { id: 'where', title: t.where, value: (key) => where(key.tenants, key.addresses), minor: true },
    { id: 'used', title: t.used, value: (key) => key.last_used, cell: used, width: 130, minor: true },
    { id: 'expires', title: t.expires, value: (key) => key.expires, cell: expires, width: 130, minor: true },
    { id: 'state', title: t.state, value: (key) => stateOf(key).text, cell: state, width: 130 },
  ]
</script>

{#snippet expires(key: Key)}{#if key.expires}<Time at={key.expires} />{:else}{access.never}{/if}{/snippet}
{#snippet used(key: Key)}{#if key.last_used}<Time at={key.last_used} />{:else}<span class="soft">{t.usedNever}</span>{/if}{/snippet}
{#snippet state(key: Key)}<State {...stateOf(key)} />{/snippet}

<Page title={t.title} fill>
  {#snippet actions()}<Button look="primary" icon="plus" reason={create.allowed ? undefined : create.reason} onclick={() => route.set('new', 'yes')}>{t.create}</Button>{/snippet}
  {#if keys.problem}<ProblemView problem={keys.problem} retry={() => keys.read()} />{/if}
  {#if soon.length}
    <p class="soon">{t.ending(soon.length)} {t.endingHint} <a href="/keys?sort=expires">{t.showEnding}</a></p>
  {/if}
  <Table name="keys" label={t.title} rows={keys.items} {columns} loaded={keys.loaded} keyOf={(key) => key.name} href={(key) => `/keys/${key.name}`}>
    {#snippet empty()}
      <p>{t.none}</p>
      <Button icon="plus" reason={create.allowed ? undefined : create.reason} onclick={() => route.set('new', 'yes')}>{t.create}</Button>
    {/snippet}
    {#snippet bulk(chosen, clear)}<Button icon="delete" onclick={() => deleteKeys(chosen, clear)}>{t.delete}</Button>{/snippet}
  </Table>
</Page>

{#if route.query.get('new')}
  <FormDialog
    title={t.create}
    inputs={inputsOf(roles.items, tenants.items, users.items, route.query.get('owner') ?? '')}
    make={(body) => createKey(body, (made) => (shown = made))}
    close={() => route.go('/keys', { replace: true })}
  />
{/if}
{#if shown}<ShownOnce title={t.shown(shown.name)} text={shown.key} close={() => (shown = undefined)} />{/if}

<style>
  .soon {
    padding: var(--space-3) var(--space-4);
    border-radius: var(--radius);
    background: var(--warn-soft);
  }
</style>
