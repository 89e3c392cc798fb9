<script lang="ts">
  import { act } from '$/act/act.svelte'
  import type { Objects } from '$/api/client'
  import { bytes } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import { unresolved } from '$/live/tasks'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows, { type Cell } from '$/parts/Rows.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/hostdisks'
  import nodes from '$/texts/en/nodes'
  import { setUpPool, wipeDisk } from './disks'

  // The disks of a node, with the actions that turn them into a pool.
  let { node, title = nodes.host.disks }: { node: Objects['Node']; title?: string } = $props()

  const name = $derived(node.name)
  const pools = follow('pool')
  const tasks = follow('task', unresolved)
  const revision = $derived(
    [...pools.items.map((pool) => pool.modified), ...tasks.items.filter((task) => task.object === name).map((task) => task.name + task.state)].join(),
  )
  const list = polled<Objects['NodeDisks']>(() => `/v1/nodes/${name}/disks`, () => revision)
  const disks = $derived(list.now?.disks ?? [])
  const drivers = $derived(list.now?.drivers ?? [])

  const works = (pool: string): boolean => !!node.pools?.some((status) => status.pool === pool && !status.reason)
  const lacking = $derived(pools.items.filter((pool) => drivers.includes(pool.driver) && !works(pool.name)).map((pool) => pool.name))
  const blank = $derived(disks.filter((d) => d.use === 'blank'))
  // A setup that failed continues on its own disks.
  const addable = $derived([...disks.filter((d) => d.use === 'pool' && d.pools?.some((pool) => lacking.includes(pool))), ...blank])
  const refused = $derived(refusal('update', 'node', '', name) ?? (drivers.length ? undefined : t.noHostCommands))

  const create = (): void => act(setUpPool(name, blank, { name: pools.get('vms') ? '' : 'vms', drivers }))
  const row = (d: Objects['HostDisk']): Cell[] => [
    ...[d.name, d.serial, d.model, bytes(d.size_bytes), d.rotational ? nodes.host.hdd : nodes.host.ssd, t.uses[d.use ?? '']].map((text) => ({ text })),
    { text: d.pools?.join(', ') || d.reason },
    { acts: d.wipeable ? [{ icon: 'delete', label: t.wipeLabel(d.name), reason: refused, run: () => act(wipeDisk(name, d)) }] : [] },
  ]
</script>

<Card {title}>
  {#snippet more()}
    {#if list.now && !node.witness}
      <span class="buttons">
        <Button
          reason={refused ?? (!addable.length ? t.noBlank : !lacking.length ? t.noPool : undefined)}
          onclick={() => act(setUpPool(name, addable, { pools: lacking }))}>{t.add}</Button
        >
        <Button icon="plus" reason={refused ?? (blank.length ? undefined : t.noBlank)} onclick={create}>{t.create}</Button>
      </span>
    {/if}
  {/snippet}
  {#if list.problem}
    <ProblemView problem={list.problem} />
  {:else if list.now}
    <Rows label={title} heads={t.heads} rows={disks.map(row)} empty={t.none} />
  {/if}
</Card>

<style>
  .buttons {
    display: flex;
    flex-wrap: wrap;
    gap: var(--space-2);
  }
</style>
