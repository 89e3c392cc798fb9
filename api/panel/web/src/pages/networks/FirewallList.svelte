<script lang="ts">
  import CreateButton from '$/form/CreateButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Table from '$/parts/Table.svelte'
  import type { Column } from '$/parts/table'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/networks'
  import { tabs } from './plug'
  import { cellsOf } from './rule'

  const firewalls = follow('firewall')
  const vms = follow('vm')
  const rows = $derived(settings.tenant ? firewalls.items.filter((firewall) => firewall.tenant === settings.tenant) : firewalls.items)
  const f = t.firewall
  type Firewall = (typeof firewalls.items)[number]

  const members = $derived.by(() => {
    const counts = new Map<string, number>()
    for (const vm of vms.items) {
      for (const name of new Set(vm.nics?.flatMap((nic) => nic.firewalls ?? []))) counts.set(`${vm.tenant}/${name}`, (counts.get(`${vm.tenant}/${name}`) ?? 0) + 1)
    }
    return counts
  })
  const columns: Column<Firewall>[] = [
    { id: 'name', title: t.name, value: (firewall) => firewall.name },
    { id: 'rules', title: f.rules, value: (firewall) => firewall.rules?.map((rule) => cellsOf(rule).slice(0, 4).join(' ')).join('; ') },
    { id: 'members', title: t.network.guests, value: (firewall) => members.get(`${firewall.tenant}/${firewall.name}`) ?? 0, width: 80, end: true },
    { id: 'description', title: t.description, value: (firewall) => firewall.description, minor: true },
    { id: 'tenant', title: t.tenant, value: (firewall) => firewall.tenant, width: 120, minor: true, hidden: true },
  ]
</script>

<Page title={t.title} fill base="/networks" {tabs}>
  {#snippet actions()}<CreateButton kind="firewall" />{/snippet}
  {#if firewalls.problem}<ProblemView problem={firewalls.problem} retry={() => firewalls.read()} />{/if}
  <Table name="firewalls" label={t.tabs.firewalls} {rows} {columns} loaded={firewalls.loaded} keyOf={(firewall) => `${firewall.tenant}/${firewall.name}`} href={(firewall) => `/firewalls/${firewall.tenant}/${firewall.name}`}>
    {#snippet empty()}<p>{f.none}</p><CreateButton kind="firewall" look="plain" />{/snippet}
  </Table>
</Page>
