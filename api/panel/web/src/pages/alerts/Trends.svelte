<script lang="ts">
  import type { Objects } from '$/api/client'
  import { moment } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import Card from '$/parts/Card.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows from '$/parts/Rows.svelte'
  import t from '$/texts/en/alerts'
  import metrics from '$/texts/en/metrics'
  import { objectCell } from './alert'

  const trends = polled<Objects['Trend'][]>(() => '/v1/trends')
  const baselines = follow('baseline')
  const moving = $derived((trends.now ?? []).filter((trend) => trend.direction !== 'none'))
</script>

{#if trends.problem}<ProblemView problem={trends.problem} />{/if}
<Card title={t.tabs.trends}>
  <Rows
    heads={t.trendHeads}
    rows={moving.map(({ kind, object, node, metric, summary, confidence }) => [
      objectCell(kind, object),
      { text: (metrics.metrics[metric.slice(kind.length + 1)] ?? metric) + (node ? ` (${node})` : '') },
      { text: summary },
      { text: `${Math.round(100 * confidence)} %` },
    ])}
    empty={trends.now ? t.noTrends : ''}
  />
</Card>
<Card title={t.baselines}>
  <Rows
    heads={t.baselineHeads}
    rows={baselines.items.map((one) => [
      objectCell(one.kind, one.object),
      ...[one.detector ?? t.default, one.pinned ? t.yes : '', moment(one.learned_at)].map((text) => ({ text })),
    ])}
    empty={t.noBaselines}
  />
</Card>
