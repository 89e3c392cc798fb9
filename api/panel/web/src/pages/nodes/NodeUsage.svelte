<script lang="ts">
  import type { Objects } from '$/api/client'
  import { bytes, percent } from '$/format'
  import { figures } from '$/live/figures.svelte'
  import Card from '$/parts/Card.svelte'
  import Meter from '$/parts/Meter.svelte'
  import t from '$/texts/en/nodes'
  import summary from '$/texts/en/summary'

  let { node }: { node: Objects['Node'] } = $props()

  const stats = figures<{ items: Objects['NodeStats'][] }>(() => '/v1/stats/nodes')
  const now = $derived(stats.now?.items.find((one) => one.node === node.name)?.now)
  const memory = $derived(node.capacity?.memory_bytes ?? 0)
</script>

<Card title={summary.usage}>
  <div>
    <Meter label={t.cpu} used={now?.cpu_percent ?? 0} whole={100} text={now ? percent(now.cpu_percent, 100) : '–'} />
    <Meter label={t.memory} used={now?.memory_used_bytes ?? 0} whole={memory} text={t.of(bytes(now?.memory_used_bytes), bytes(memory))} />
  </div>
</Card>

<style>
  div {
    display: grid;
    gap: var(--space-4);
  }
</style>
