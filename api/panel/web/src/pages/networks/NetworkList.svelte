<script lang="ts">
  import CreateButton from '$/form/CreateButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import type { Column } from '$/parts/table'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/networks'
  import { tabs } from './plug'

  const networks = follow('network')
  const nodes = follow('node')
  const vms = follow('vm')
  const n = t.network

  interface Row {
    network: (typeof networks.items)[number]
    guests: number
    broken: string[]
  }
  const rows = $derived.by(() => {
    const guests = new Map<string, number>()
    for (const vm of vms.items) for (const name of new Set(vm.nics?.map((nic) => nic.network))) guests.set(`${vm.tenant}/${name}`, (guests.get(`${vm.tenant}/${name}`) ?? 0) + 1)
    return networks.items
      .filter((network) => !settings.tenant || network.tenant === settings.tenant)
      .map((network): Row => {
        const key = `${network.tenant}/${network.name}`
        const broken = nodes.items.flatMap((node) => (node.network?.problems ?? []).filter((problem) => problem.network === key).map((problem) => `${node.name}: ${problem.reason}`))
        return { network, guests: guests.get(key) ?? 0, broken }
      })
  })

  const columns: Column<Row>[] = [
    { id: 'name', title: t.name, value: ({ network }) => network.name },
    { id: 'driver', title: n.driver, value: ({ network }) => (n.drivers[network.driver] ?? network.driver) + (network.vlan ? ` ${network.vlan}` : ''), width: 160 },
    { id: 'state', title: n.state, value: ({ broken }) => (broken.length ? n.broken(broken.length) : n.works), cell: state, width: 170, minor: true },
    { id: 'bridge', title: n.bridge, value: ({ network }) => network.bridge, width: 110, minor: true },
    { id: 'subnets', title: n.subnets, value: ({ network }) => network.subnets?.join(', '), minor: true },
    { id: 'guests', title: n.guests, value: (row) => row.guests, width: 80, end: true },
    { id: 'description', title: t.description, value: ({ network }) => network.description, minor: true },
    { id: 'tenant', title: t.tenant, value: ({ network }) => network.tenant, width: 120, minor: true, hidden: true },
  ]
</script>

{#snippet state({ broken }: Row)}<State tone={broken.length ? 'warn' : 'good'} text={broken.length ? n.broken(broken.length) : n.works} title={broken.join('\n')} />{/snippet}

<Page title={t.title} fill base="/networks" {tabs}>
  {#snippet actions()}<CreateButton kind="network" />{/snippet}
  {#if networks.problem}<ProblemView problem={networks.problem} retry={() => networks.read()} />{/if}
  <Table name="networks" label={t.title} {rows} {columns} loaded={networks.loaded} keyOf={({ network }) => `${network.tenant}/${network.name}`} href={({ network }) => `/networks/${network.tenant}/${network.name}`}>
    {#snippet empty()}<p>{n.none}</p><CreateButton kind="network" look="plain" />{/snippet}
  </Table>
</Page>
