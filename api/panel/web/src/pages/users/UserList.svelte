<script lang="ts">
  import type { Objects } from '$/api/client'
  import CreateButton from '$/form/CreateButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import type { Column } from '$/parts/table'
  import { can } from '$/session/can.svelte'
  import t from '$/texts/en/users'
  import { where } from '../access'
  import { deleteUsers, factorOf, signEverybodyOut, signOut, stateOf } from './user'

  type User = Objects['User']

  const users = follow('user')
  const factors = follow('factor')
  const sessions = follow('session')
  const create = $derived(can('create', 'user'))
  const signedIn = $derived(sessions.items.reduce((count, { user }) => count.set(user, (count.get(user) ?? 0) + 1), new Map<string, number>()))

  const columns: Column<User>[] = [
    { id: 'name', title: t.name, value: (user) => user.name, width: 180 },
    { id: 'full', title: t.fullName, value: (user) => user.full_name, minor: true },
    { id: 'roles', title: t.roles, value: (user) => user.roles?.join(', ') },
    { id: 'where', title: t.where, value: (user) => where(user.tenants, user.addresses), minor: true },
    {
      id: 'kind',
      title: t.kind,
      value: (user) => (user.service ? t.service : user.provider ? t.external(user.provider) : t.person),
      width: 170,
      minor: true,
    },
    { id: 'factor', title: t.factor, value: (user) => (user.service ? '' : factorOf(user, factors.get(user.name)).text), cell: factor, width: 150, minor: true },
    { id: 'sessions', title: t.sessions, value: (user) => signedIn.get(user.name) ?? 0, width: 100, end: true, minor: true },
    { id: 'state', title: t.state, value: (user) => stateOf(user).text, cell: state, width: 120 },
  ]
</script>

{#snippet state(user: User)}<State {...stateOf(user)} />{/snippet}
{#snippet factor(user: User)}{#if !user.service}<State {...factorOf(user, factors.get(user.name))} />{/if}{/snippet}

<Page title={t.title} fill>
  {#snippet actions()}
    <Button icon="out" reason={create.allowed ? undefined : create.reason} onclick={signEverybodyOut}>{t.signOutAll}</Button>
    <CreateButton kind="user" />
  {/snippet}
  {#if users.problem}<ProblemView problem={users.problem} retry={() => users.read()} />{/if}
  <Table name="users" label={t.title} rows={users.items} {columns} loaded={users.loaded} keyOf={(user) => user.name} href={(user) => `/users/${user.name}`}>
    {#snippet empty()}
      <p>{t.none}</p>
      <CreateButton kind="user" look="plain" />
    {/snippet}
    {#snippet bulk(chosen, clear)}
      <Button icon="out" onclick={() => signOut(chosen, clear)}>{t.signOut}</Button>
      <Button icon="delete" onclick={() => deleteUsers(chosen, clear)}>{t.delete}</Button>
    {/snippet}
  </Table>
</Page>
