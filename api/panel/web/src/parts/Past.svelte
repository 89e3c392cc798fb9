<script lang="ts">
  import type { Snippet } from 'svelte'
  import type { Objects } from '$/api/client'
  import { bytes, moment, rate } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import t from '$/texts/en/metrics'
  import Card from './Card.svelte'
  import Chart from './Chart.svelte'
  import ProblemView from './ProblemView.svelte'
  import Rows from './Rows.svelte'
  import { aligned } from './past'

  // The graphs of a VM, node or pool over a chosen range. The children show the present.
  let { kind, name, tenant, children }: { kind: 'vm' | 'node' | 'pool'; name: string; tenant?: string; children: Snippet } = $props()

  let range = $state('')
  const query = $derived(`range=${range}${tenant ? `&tenant=${tenant}` : ''}`)
  const past = polled<Objects['ObjectHistory']>(() => (range ? `/v1/${kind}s/${name}/metrics?${query}` : undefined))
  const object = $derived([kind, tenant, name].filter(Boolean).join('/'))
  const trends = polled<Objects['Trend'][]>(() => (range || kind === 'pool' ? `/v1/trends?object=${object}` : undefined))

  const percent = (value: number): string => `${Math.round(value)} %`
  const formatOf = (metric: string): ((value: number) => string) =>
    metric.endsWith('_percent') ? percent : metric.endsWith('_second') ? rate : bytes
  const labelOf = (metric: string): string => t.metrics[metric.slice(kind.length + 1)] ?? metric
  const charts = $derived(
    Object.entries(t.charts[kind]).map(([title, names]) => {
      const metrics = names.map((one) => `${kind}_${one}`)
      const marks = (past.now?.anomalies ?? []).filter((one) => metrics.includes(one.metric))
      return {
        title,
        ...aligned(past.now, metrics, labelOf),
        format: formatOf(metrics[0]!),
        marks: marks.map(({ start, end, low, high }) => ({ from: Date.parse(start) / 1000, to: Date.parse(end) / 1000, low, high })),
      }
    }),
  )
  const moving = $derived((trends.now ?? []).filter((trend) => trend.direction !== 'none'))

  function anomalyRow({ start, metric, value, low, high, changes }: Objects['Anomaly']): { text: string }[] {
    const format = formatOf(metric)
    const before = (changes ?? []).map((change) => t.change(change.op, change.by ?? '', moment(change.time))).join('; ')
    return [moment(start), labelOf(metric), format(value), t.between(format(low), format(high)), before].map((text) => ({ text }))
  }
</script>

<label class="range">
  {t.range}
  <select class="plain" bind:value={range}>
    {#each Object.entries(t.ranges) as [value, label] (value)}<option {value}>{label}</option>{/each}
  </select>
</label>
{#if !range}{@render children()}
{:else if past.problem}<ProblemView problem={past.problem} />
{:else if past.now}
  <Card>
    {#if past.now.missing?.length}<p class="soft">{t.missing(past.now.missing.join(', '))}</p>{/if}
    {#if charts.every((chart) => !chart.series.length)}<p class="soft">{t.none}</p>{/if}
    <div class="graphs">
      {#key past.now}
        {#each charts.filter((chart) => chart.series.length) as chart (chart.title)}
          <Chart {...chart} top={chart.format === percent ? 100 : 0} />
        {/each}
      {/key}
    </div>
  </Card>
  <Card title={t.anomalies}>
    <Rows heads={t.anomalyHeads} rows={(past.now.anomalies ?? []).map(anomalyRow)} empty={past.now.learning ? t.learning : t.noAnomalies} />
  </Card>
{/if}
{#if moving.length}
  <Card title={t.trends}>
    <Rows
      heads={t.trendHeads}
      rows={moving.map((one) => [
        { text: labelOf(one.metric) + (one.node ? ` (${one.node})` : '') },
        { text: one.summary },
        { text: percent(100 * one.confidence) },
      ])}
      empty=""
    />
  </Card>
{/if}

<style>
  .range {
    display: flex;
    align-items: center;
    justify-content: flex-end;
    gap: var(--space-3);
  }
  select {
    width: auto;
  }
  .graphs {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 420px), 1fr));
    gap: var(--space-5);
  }
</style>
