<script lang="ts">
  import CreateButton from '$/form/CreateButton.svelte'
  import { follow } from '$/live/store.svelte'
  import { hrefOf } from '$/pages/registry'
  import Card from '$/parts/Card.svelte'
  import Page from '$/parts/Page.svelte'
  import Rows from '$/parts/Rows.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/networks'
  import Topology from './Topology.svelte'
  import { plugsOf, tabs } from './plug'
  import { pictureOf } from './topology'

  const networks = follow('network')
  const vms = follow('vm')
  const instances = follow('instance')
  const m = t.map

  const shown = $derived(networks.items.filter((network) => !settings.tenant || network.tenant === settings.tenant))
  const plugs = $derived(plugsOf(vms.items, (id) => instances.get(id), settings.tenant))
  const picture = $derived(pictureOf(plugs, shown.map((network) => `${network.tenant}/${network.name}`), m.count))

  const split = $derived(shown.filter(({ driver, span }) => (driver === 'nat' || driver === 'isolated') && span !== 'cluster'))
  const local = $derived(new Set(split.map((n) => `${n.tenant}/${n.name}`)))

  const rowsMax = 500
  const rows = $derived(
    plugs.slice(0, rowsMax).map((plug) => {
      const [tenant = '', network = ''] = plug.network.split('/')
      return [
        { text: plug.vm.name, href: hrefOf('vm', plug.vm.name, tenant) },
        { text: network, href: hrefOf('network', network, tenant) },
        { text: plug.node || m.off, href: plug.node ? hrefOf('node', plug.node) : undefined },
        { text: plug.addresses.join(', ') },
      ]
    }),
  )
</script>

<Page title={t.title} base="/networks" {tabs}>
  {#snippet actions()}<CreateButton kind="network" look="plain" /><CreateButton kind="vm" />{/snippet}
  {#if vms.loaded && networks.loaded && !plugs.length}
    <Card><p class="soft">{m.none}</p></Card>
  {:else if plugs.length}
    <Card>
      {#if picture.many}<p class="soft">{m.many}</p>{/if}
      <Topology {picture} {local} />
      {#if local.size}<p class="soft">{m.local}</p>{/if}
    </Card>
    <Card title={m.table}><Rows heads={[m.vm, m.network, t.network.node, t.network.addresses]} {rows} empty={m.none} /></Card>
  {/if}
</Page>
