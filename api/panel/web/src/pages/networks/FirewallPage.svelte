<script lang="ts">
  import EditButton from '$/form/EditButton.svelte'
  import { follow } from '$/live/store.svelte'
  import { hrefOf } from '$/pages/registry'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import Rows from '$/parts/Rows.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/networks'
  import { plugsOf, remove } from './plug'
  import { cellsOf } from './rule'

  let { tenant, name, tab = '' }: { tenant: string; name: string; tab?: string } = $props()

  const firewalls = follow('firewall')
  const vms = follow('vm')
  const instances = follow('instance')
  const firewall = $derived(firewalls.get(`${tenant}/${name}`))
  const members = $derived(plugsOf(vms.items, (id) => instances.get(id), tenant).filter((plug) => plug.firewalls.includes(name)))
  const f = t.firewall
</script>

<ObjectPage kind="firewall" {name} {tenant} {tab} above={{ title: t.tabs.firewalls, href: '/networks/firewalls' }} object={firewall} list={firewalls}>
  {#snippet about(firewall)}{firewall.description ?? ''}{/snippet}
  {#snippet actions(firewall)}
    <EditButton kind="firewall" object={firewall} />
    <Button icon="delete" reason={refusal('delete', 'firewall', tenant, name)} onclick={() => remove('firewall', firewall)}>{t.delete}</Button>
  {/snippet}
  {#snippet children(firewall)}
    <Card title={f.rules}>
      <Rows heads={[f.direction, f.protocol, f.ports, f.other, f.why]} rows={(firewall.rules ?? []).map((rule) => cellsOf(rule).map((text) => ({ text })))} empty={f.rulesNone} />
    </Card>
    <Card title={f.members}>
      <Rows
        heads={[t.name, t.title, t.network.addresses]}
        rows={members.map((plug) => [
          { text: plug.vm.name, href: hrefOf('vm', plug.vm.name, tenant) },
          { text: plug.network.split('/')[1], href: hrefOf('network', plug.network.split('/')[1] ?? '', tenant) },
          { text: plug.addresses.join(', ') },
        ])}
        empty={f.membersNone}
      />
    </Card>
  {/snippet}
</ObjectPage>
