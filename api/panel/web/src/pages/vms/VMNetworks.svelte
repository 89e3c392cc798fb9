<script lang="ts">
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Rows from '$/parts/Rows.svelte'
  import { hrefOf } from '$/pages/registry'
  import { refusal } from '$/session/can.svelte'
  import t, { devices as d, one } from '$/texts/en/vms'
  import { plugIn, setNIC, unplug } from './devices'
  import type { Guest } from './guest'

  let { guest }: { guest: Guest } = $props()

  const networks = follow('network')
  const firewalls = follow('firewall')
  const vm = $derived(guest.vm)
  const namesOf = (items: { name: string; tenant?: string }[]): string[] => items.filter((item) => item.tenant === vm.tenant).map((item) => item.name)
  const reason = $derived(refusal('update', 'vm', vm.tenant, vm.name))
</script>

<Card title={one.tabs.networks}>
  {#snippet more()}
    <Button icon="plus" reason={reason ?? (namesOf(networks.items).length ? undefined : d.noNetwork)} onclick={() => plugIn(vm, namesOf(networks.items), namesOf(firewalls.items))}>{d.plugIn}</Button>
  {/snippet}
  <Rows
    heads={[one.network, t.addresses, one.mac, one.model, one.firewalls, one.link, '']}
    rows={(vm.nics ?? []).map((nic) => [
      { text: nic.network, href: hrefOf('network', nic.network, vm.tenant) },
      { text: (nic.addresses ?? (vm.nics?.length === 1 ? guest.instance?.addresses : undefined))?.join(', ') },
      { text: nic.mac },
      { text: nic.model || 'virtio' },
      { text: nic.firewalls?.join(', ') },
      { text: nic.link || 'up' },
      {
        acts: [
          { icon: 'edit', label: `${d.edit} ${nic.network}`, reason, run: () => setNIC(vm, nic, namesOf(networks.items), namesOf(firewalls.items)) },
          { icon: 'delete', label: `${d.unplug} ${nic.network}`, reason, run: () => unplug(vm, nic) },
        ],
      },
    ])}
    empty={one.noNetworks}
  />
</Card>
