<script lang="ts">
  import { act } from '$/act/act.svelte'
  import CreateButton from '$/form/CreateButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Page from '$/parts/Page.svelte'
  import Rows from '$/parts/Rows.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/devices'
  import DeviceRows from './DeviceRows.svelte'

  const pools = follow('device_pool')
  const nodes = follow('node')
  const rows = $derived(
    pools.items.map(({ name, models, addresses, tenants }) => [
      { text: name, href: `/devices/pools/${name}` },
      ...[models, addresses, tenants?.length ? tenants : ['default']].map((list) => ({ text: list?.join(', ') })),
    ]),
  )

  function scan(): void {
    const live = nodes.items.filter((node) => node.lease === 'live' && !node.witness)
    act({
      title: t.scanTitle,
      verb: t.scan,
      done: t.scanned,
      steps: live.map(({ name }) => ({ name, change: { method: 'POST', path: `/v1/nodes/${name}/scan-devices` } })),
      command: () => ['device', 'scan', 'NODE'],
    })
  }
</script>

<Page title={t.title}>
  {#snippet about()}{t.about}{/snippet}
  {#snippet actions()}
    <Button icon="restart" reason={refusal('update', 'node')} onclick={scan}>{t.scan}</Button>
    <CreateButton kind="device_pool" />
  {/snippet}
  <Card title={t.pools}><Rows heads={t.poolHeads} {rows} empty={t.noPools} /></Card>
  <Card title={t.title}><DeviceRows /></Card>
</Page>
