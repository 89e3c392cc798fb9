<script lang="ts">
  import EditButton from '$/form/EditButton.svelte'
  import { follow } from '$/live/store.svelte'
  import { hrefOf } from '$/pages/registry'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import Rows from '$/parts/Rows.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/networks'
  import { plugsOf, remove } from './plug'

  let { tenant, name, tab = '' }: { tenant: string; name: string; tab?: string } = $props()

  const networks = follow('network')
  const nodes = follow('node')
  const vms = follow('vm')
  const instances = follow('instance')
  const key = $derived(`${tenant}/${name}`)
  const network = $derived(networks.get(key))
  const plugs = $derived(plugsOf(vms.items, (id) => instances.get(id), tenant).filter((plug) => plug.network === key))
  const places = $derived(
    nodes.items
      .filter((node) => !node.witness)
      .map((node) => [{ text: node.name, href: hrefOf('node', node.name) }, { text: node.network?.problems?.find((problem) => problem.network === key)?.reason ?? t.network.works }]),
  )
  const n = t.network
</script>

<ObjectPage kind="network" {name} {tenant} {tab} above={{ title: t.title, href: '/networks' }} object={network} list={networks}>
  {#snippet actions(network)}
    <EditButton kind="network" object={network} />
    <Button icon="delete" reason={refusal('delete', 'network', tenant, name)} onclick={() => remove('network', network)}>{t.delete}</Button>
  {/snippet}
  {#snippet children(network)}
    <div class="sides">
      <Card>
        <Facts
          facts={[
            { name: n.driver, value: n.drivers[network.driver] ?? network.driver },
            { name: t.description, value: network.description, hidden: !network.description },
            { name: n.bridge, value: network.bridge, hidden: !network.bridge },
            { name: n.vlan, value: network.vlan, hidden: !network.vlan },
            { name: n.subnets, value: network.subnets?.join(', '), hidden: !network.subnets?.length },
            { name: n.ranges, value: network.ranges?.join(', '), hidden: !network.ranges?.length },
            { name: n.hostPorts, value: network.host_ports?.join(', '), hidden: !network.host_ports?.length },
            { name: n.antiSpoof, value: n.antiSpoofs.find(({ value }) => value === (network.anti_spoof ?? ''))?.label },
            { name: n.mtu, value: network.mtu, hidden: !network.mtu },
            { name: t.tenant, value: tenant, hidden: tenant === 'default' },
            { name: t.labels, value: Object.entries(network.labels ?? {}).map((pair) => pair.join('=')).join(', '), hidden: !network.labels },
          ]}
        />
      </Card>
      <Card title={n.where}><Rows heads={[n.node, n.state]} rows={places} empty="" /></Card>
    </div>
    <Card title={n.guests}>
      <Rows
        heads={[t.name, n.addresses, n.node, n.firewalls]}
        rows={plugs.map((plug) => [
          { text: plug.vm.name, href: hrefOf('vm', plug.vm.name, tenant) },
          { text: plug.addresses.join(', ') },
          { text: plug.node, href: plug.node ? hrefOf('node', plug.node) : undefined },
          { text: plug.firewalls.join(', ') },
        ])}
        empty={n.guestsNone}
      />
    </Card>
  {/snippet}
</ObjectPage>

<style>
  .sides {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 400px), 1fr));
    align-items: start;
    gap: var(--space-4);
  }
</style>
