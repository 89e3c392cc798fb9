<script lang="ts">
  import type { Objects } from '$/api/client'
  import CreateButton from '$/form/CreateButton.svelte'
  import { duration, money } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import Card from '$/parts/Card.svelte'
  import Chart from '$/parts/Chart.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows from '$/parts/Rows.svelte'
  import t from '$/texts/en/cost'
  import { cells, known, lineName, priced } from './cost'

  let { query }: { query: string } = $props()

  const linesMax = 200
  let by = $state('tenant')
  let label = $state('team')
  const report = polled<Objects['Report']>(() => `/v1/cost/report?${query}&by=${encodeURIComponent(by === 'label' ? `label:${label}` : by)}`)
  const lines = $derived(report.now?.lines ?? [])
  const operator = $derived(report.now?.operator)

  const row = (name: string, one: Objects['Line']) =>
    cells(name, money(one.compute), money(one.storage), money(one.network), priced(one.cost, one.currency), known(one.kwh),
      known(one.carbon_kg), one.sources?.join(', '))

  /** chartOf adds up the days, beginning with 0 at the start of the month. */
  function chartOf(currency: string): { times: number[]; values: number[] } {
    const days = (report.now?.days ?? []).filter((day) => day.currency === currency)
    const through = Date.parse(report.now!.through) / 1000
    const starts = days.map((day) => Date.parse(day.day) / 1000)
    let sum = 0
    return { times: [...starts, through], values: [0, ...days.map((day) => (sum += Number(day.cost)))] }
  }
</script>

{#if report.problem}<ProblemView problem={report.problem} />{/if}
{#if report.now?.metering === false}
  <p>{t.notMetering}</p>
  <p><CreateButton kind="price_book" look="plain" /></p>
{/if}
{#each (report.now?.totals ?? []).flatMap((total) => total.currency ?? []) as currency (currency)}
  {const { times, values } = $derived(chartOf(currency))}
  <Card><Chart title={t.chart} {times} series={[{ label: currency, values }]} format={(value) => money(value)} top={0.05} /></Card>
{/each}
<Card title={t.tabs.report}>
  {#snippet more()}
    <span>
      <select class="plain" aria-label={t.groupBy} bind:value={by}>
        {#each Object.entries(t.groups) as [value, title] (value)}<option {value}>{title}</option>{/each}
      </select>
      {#if by === 'label'}<input class="plain" aria-label={t.labelKey} size="12" bind:value={label} />{/if}
    </span>
  {/snippet}
  {#if report.now?.estimated_seconds}<p class="soft">{t.estimated(duration(report.now.estimated_seconds))}</p>{/if}
  <Rows
    heads={t.lineHeads}
    rows={[
      ...lines.slice(0, linesMax).map((one) => row(lineName(by, one.key), one)),
      ...(report.now?.totals ?? []).map((one) => row(t.total, one)),
    ]}
    empty={report.problem ? '' : t.noUse}
  />
  {#if lines.length > linesMax}<p class="soft">{t.more(lines.length - linesMax)}</p>{/if}
</Card>
{#if operator?.nodes?.length}
  <Card title={t.nodes}>
    <p class="soft">
      {t.ownCost(money(operator.cost, operator.currency))}
      {#if operator.margin}{t.margin(money(operator.margin, operator.currency, true))}{/if}
    </p>
    <Rows
      heads={t.nodeHeads}
      rows={operator.nodes.map((one) =>
        cells(one.node, money(one.hardware), money(one.unallocated), one.electricity ? money(one.electricity) : t.unknown, known(one.kwh),
          known(one.carbon_kg), one.sources?.join(', ')),
      )}
      empty=""
    />
  </Card>
{/if}
