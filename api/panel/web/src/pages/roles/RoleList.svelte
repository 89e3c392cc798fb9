<script lang="ts">
  import type { Objects } from '$/api/client'
  import CreateButton from '$/form/CreateButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Table from '$/parts/Table.svelte'
  import type { Column } from '$/parts/table'
  import t from '$/texts/en/roles'
  import { builtIn } from '../access'
  import TryOut from './TryOut.svelte'
  import { sentence } from './rule'

  type Role = Objects['Role']

  const fixed: Role[] = builtIn.map((name) => ({ name, description: t.abouts[name] }))
  const roles = follow('role')
  const rows = $derived([...fixed, ...roles.items])

  const columns: Column<Role>[] = [
    { id: 'name', title: t.name, value: (role) => role.name, width: 180 },
    { id: 'kind', title: t.kind, value: (role) => (fixed.includes(role) ? t.builtIn : t.own), width: 110, minor: true },
    { id: 'about', title: t.about, value: (role) => role.description || role.rules?.map(sentence).join('; ') },
    { id: 'inherits', title: t.inherits, value: (role) => role.inherits?.join(', '), width: 200, minor: true },
  ]
</script>

<Page title={t.title}>
  {#snippet actions()}<CreateButton kind="role" />{/snippet}
  {#if roles.problem}<ProblemView problem={roles.problem} retry={() => roles.read()} />{/if}
  <Table name="roles" label={t.title} {rows} {columns} loaded={roles.loaded} keyOf={(role) => role.name} href={(role) => `/roles/${role.name}`} />
  <TryOut />
</Page>
