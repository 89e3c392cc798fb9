<script lang="ts">
  import { act } from '$/act/act.svelte'
  import type { Objects } from '$/api/client'
  import CreateButton from '$/form/CreateButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Table from '$/parts/Table.svelte'
  import type { Column } from '$/parts/table'
  import t from '$/texts/en/tenants'
  import ExportButton from './ExportButton.svelte'
  import { amount, deleteTenants } from './tenant'

  type Tenant = Objects['Tenant']

  const tenants = follow('tenant')

  const quota = (tenant: Tenant): string =>
    Object.entries(tenant.quota ?? {})
      .filter(([, bound]) => typeof bound === 'number')
      .map(([name, bound]) => `${t.resources[name] ?? name}: ${amount(name, bound as number)}`)
      .concat((tenant.quota?.pools ?? []).map(({ name, disk_bytes }) => `${t.pool(name)}: ${amount('disk_bytes', disk_bytes)}`))
      .join(', ') || t.unbounded

  const columns: Column<Tenant>[] = [
    { id: 'name', title: t.name, value: (tenant) => tenant.name, width: 200 },
    { id: 'state', title: t.state, value: (tenant) => (tenant.suspension ? t.suspended : ''), width: 120 },
    { id: 'description', title: t.description, value: (tenant) => tenant.description },
    { id: 'parent', title: t.parent, value: (tenant) => tenant.parent, width: 160, minor: true },
    { id: 'quota', title: t.quota, value: quota, minor: true },
    { id: 'price', title: t.price, value: (tenant) => tenant.price?.currency, width: 90, minor: true, hidden: true },
  ]
</script>

<Page title={t.title} fill>
  {#snippet actions()}<ExportButton /><CreateButton kind="tenant" />{/snippet}
  {#if tenants.problem}<ProblemView problem={tenants.problem} retry={() => tenants.read()} />{/if}
  <Table name="tenants" label={t.title} rows={tenants.items} {columns} loaded={tenants.loaded} keyOf={(tenant) => tenant.name} href={(tenant) => `/tenants/${tenant.name}`}>
    {#snippet empty()}<p>{t.none}</p><CreateButton kind="tenant" look="plain" />{/snippet}
    {#snippet bulk(chosen, clear)}<Button icon="delete" onclick={() => act(deleteTenants(chosen, clear))}>{t.delete}</Button>{/snippet}
  </Table>
</Page>
