<script lang="ts">
  import { act } from '$/act/act.svelte'
  import EditButton from '$/form/EditButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import { route } from '$/route.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/devices'
  import DeviceRows from './DeviceRows.svelte'

  let { name, tab = '' }: { name: string; tab?: string } = $props()

  const kind = 'device_pool'
  const pools = follow(kind)

  function remove(revision?: number): void {
    act({
      title: t.deleteTitle(name),
      verb: t.delete,
      done: t.deleted,
      danger: true,
      steps: [{ name, change: { method: 'DELETE', path: `/v1/device_pools/${name}`, ifMatch: `"${revision}"` }, undo: { kind, name } }],
      command: () => ['device-pool', 'delete', name],
      then: () => route.go('/devices'),
    })
  }
</script>

<ObjectPage {kind} {name} {tab} above={{ title: t.title, href: '/devices' }} object={pools.get(name)} list={pools}>
  {#snippet about(pool)}{pool.description ?? ''}{/snippet}
  {#snippet actions(pool)}
    <EditButton kind="device_pool" object={pool} />
    <Button icon="delete" reason={refusal('delete', kind, '', name)} onclick={() => remove(pool.modified)}>{t.delete}</Button>
  {/snippet}
  {#snippet children(pool)}
    <Card>
      <Facts
        facts={[
          { name: t.models, value: pool.models?.join(', ') },
          { name: t.addresses, value: pool.addresses?.join(', ') },
          { name: t.tenants, value: pool.tenants?.join(', ') || 'default' },
        ]}
      />
    </Card>
    <Card title={t.title}><DeviceRows only={pool} /></Card>
  {/snippet}
</ObjectPage>
