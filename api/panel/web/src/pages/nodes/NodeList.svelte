<script lang="ts">
  import type { Objects } from '$/api/client'
  import { bytes, percent } from '$/format'
  import { figures } from '$/live/figures.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Meter from '$/parts/Meter.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import type { Column } from '$/parts/table'
  import { route } from '$/route.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/nodes'
  import u from '$/texts/en/updates'
  import AddNode from './AddNode.svelte'
  import { nodeMenu } from './menu'
  import { stateOf } from './node'
  import { pendingOf, readUpdates } from './updates'

  const nodes = follow('node')
  const instances = follow('instance')
  const load = figures<{ items: Objects['NodeStats'][] }>(() => '/v1/stats/nodes')
  const updates = readUpdates()
  let adding = $state(route.query.has('add'))

  interface Row {
    node: (typeof nodes.items)[number]
    guests: number
    updates?: string
    cpu?: number
    memory?: number
  }
  const rows = $derived.by(() => {
    const guests = new Map<string, number>()
    for (const { owner = '', state } of instances.items) if (state !== 'stopped') guests.set(owner, (guests.get(owner) ?? 0) + 1)
    const stats = new Map(load.now?.items?.map((one) => [one.node, one.now]))
    const pending = new Map(updates.now?.hosts?.map((host) => [host.node, host.status?.reboot_reason ? u.rebootNeeded : pendingOf(host).text]))
    return nodes.items.map((node): Row => ({ node, updates: pending.get(node.name), guests: guests.get(node.name) ?? 0, cpu: stats.get(node.name)?.cpu_percent, memory: stats.get(node.name)?.memory_used_bytes }))
  })

  const columns: Column<Row>[] = [
    { id: 'name', title: t.name, value: ({ node }) => node.name },
    { id: 'state', title: t.state, value: ({ node }) => stateOf(node).text, cell: state },
    { id: 'guests', title: t.guests, value: (row) => row.guests, width: 70, end: true },
    { id: 'cpu', title: t.cpu, value: (row) => row.cpu, cell: cpu, width: 130, minor: true, measured: true },
    { id: 'memory', title: t.memory, value: (row) => row.memory, cell: memory, width: 130, minor: true, measured: true },
    { id: 'class', title: t.hostClass, value: ({ node }) => t.fencing[node.host_class || 'D'], cell: hostClass, minor: true },
    { id: 'version', title: t.version, value: ({ node }) => node.version, width: 100, minor: true },
    { id: 'updates', title: u.column, value: (row) => row.updates, width: 130, minor: true },
    { id: 'address', title: t.address, value: ({ node }) => node.address, minor: true, roomy: true },
    { id: 'zone', title: t.zone, value: ({ node }) => node.zone, width: 100, minor: true, hidden: true },
    { id: 'labels', title: t.labels, value: ({ node }) => Object.entries(node.labels ?? {}).map((pair) => pair.join('=')).join(' '), minor: true, hidden: true },
  ]
</script>

{#snippet state({ node }: Row)}<State {...stateOf(node)} />{/snippet}
{#snippet cpu(row: Row)}{#if row.cpu !== undefined}{@render share(t.cpu, row.cpu, 100, percent(row.cpu, 100))}{/if}{/snippet}
{#snippet memory(row: Row)}
  {const whole = $derived(row.node.capacity?.memory_bytes ?? 0)}
  {#if row.memory !== undefined}{@render share(t.memory, row.memory, whole, t.of(bytes(row.memory), bytes(whole)))}{/if}
{/snippet}
{#snippet share(label: string, used: number, whole: number, text: string)}
  <div class="share"><Meter bare {label} {used} {whole} {text} /><span class="number soft">{percent(used, whole)}</span></div>
{/snippet}
{#snippet hostClass({ node }: Row)}<span title={node.host_class_reason}>{t.fencing[node.host_class || 'D']}</span>{/snippet}

<Page title={t.title} fill>
  {#snippet actions()}
    <Button icon="restart" href="/updates">{u.column}</Button>
    <Button icon="move" href="/balance" reason={refusal('read', 'cluster')}>{t.balance.title}</Button>
    <Button icon="plus" look="primary" reason={refusal('create', 'join_token')} onclick={() => (adding = true)}>{t.add.title}</Button>
  {/snippet}
  {#if nodes.problem}<ProblemView problem={nodes.problem} retry={() => nodes.read()} />{/if}
  <Table name="nodes" label={t.title} {rows} {columns} menu={({ node }) => nodeMenu(node)} loaded={nodes.loaded} keyOf={({ node }) => node.name} href={({ node }) => `/nodes/${node.name}`}>
    {#snippet empty()}<p>{t.none}</p>{/snippet}
  </Table>
</Page>
{#if adding}<AddNode close={() => (adding = false)} />{/if}

<style>
  .share {
    display: grid;
    grid-template-columns: 1fr 40px;
    align-items: center;
    gap: var(--space-2);
  }
  .share span {
    text-align: right;
  }
</style>
