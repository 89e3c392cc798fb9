<script lang="ts">
  import Sentence from '$/act/Sentence.svelte'
  import type { Objects } from '$/api/client'
  import { inRegion } from '$/api/region'
  import KindTable from '$/form/KindTable.svelte'
  import { listHref } from '$/form/href'
  import { money } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import Card from '$/parts/Card.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows from '$/parts/Rows.svelte'
  import { can } from '$/session/can.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/cost'
  import Budgets from './Budgets.svelte'
  import Report from './Report.svelte'
  import { cells, months, priced, rateText } from './cost'

  let { tab = '' }: { tab?: string } = $props()

  const tabs = Object.entries(t.tabs).map(([id, title]) => ({ id: id === 'report' ? '' : id, title }))
  const recent = months(13)
  let month = $state(recent[0]!)
  const scope = $derived(`tenant=${settings.tenant || '*'}`)
  const on = (name: string, path: string): string | undefined => (tab === name ? `/v1/cost/${path}` : undefined)
  const analysis = polled<Objects['Analysis']>(() => on('analysis', `analysis?${scope}&month=${month}`))
  const findings = polled<Objects['Finding'][]>(() => on('analysis', settings.tenant ? `findings?${scope}` : 'findings'))
  const pricing = polled<Objects['Pricing'][]>(() => on('prices', `pricing?${scope}`))
  const problem = $derived(analysis.problem ?? findings.problem ?? pricing.problem)
</script>

<Page title={t.title} base="/cost" {tabs}>
  {#snippet about()}{t.about}{/snippet}
  {#snippet actions()}
    <a href="/licenses">{t.licenses}</a>
    <a href={inRegion(`/v1/cost/export?${scope}&month=${month}`)} download>{t.export}</a>
    <select class="plain" aria-label={t.month} bind:value={month}>{#each recent as one (one)}<option>{one}</option>{/each}</select>
  {/snippet}
  {#if problem}<ProblemView {problem} />{/if}
  {#if tab === 'budgets'}<Budgets {scope} />
  {:else if tab === 'analysis'}
    <Card title={t.changes}>
      {#each analysis.now?.forecasts ?? [] as { currency, spent, forecast, previous } (currency)}
        <p>{t.forecast(money(spent, currency), money(forecast, currency), previous ? money(previous, currency) : t.unknown)}</p>
      {/each}
      <Rows
        heads={t.changeHeads}
        rows={(analysis.now?.changes ?? []).map((one) =>
          cells(one.object, money(one.previous), money(one.forecast), money(one.change, one.currency, true), one.why),
        )}
        empty={problem ? '' : t.noChanges}
      />
    </Card>
    <Card title={t.savings}>
      <p class="soft"><Sentence text={t.savingsCommand} hint={t.savingsAbout} /></p>
      <Rows
        heads={t.findingHeads}
        rows={(findings.now ?? []).map((one) => cells(one.id, one.action, priced(one.saving, one.currency), one.evidence))}
        empty={problem ? '' : t.noFindings}
      />
    </Card>
  {:else if tab === 'prices'}
    <Card>
      <Rows
        heads={t.priceHeads}
        rows={(pricing.now ?? []).map((one) => cells(one.tenant, one.price_book, priced(one.month, one.currency), rateText(one.rate)))}
        empty=""
      />
    </Card>
    {#each ['price_book', 'node_cost'] as const as kind (kind)}
      {#if can('list', kind).allowed}<KindTable {kind} />{/if}
    {/each}
    {#if can('list', 'cost_config').allowed}<p><a href={listHref('cost_config')}>{t.energySettings}</a></p>{/if}
  {:else}<Report query="{scope}&month={month}" />{/if}
</Page>

<style>
  a {
    align-self: center;
    margin-right: var(--space-3);
  }
</style>
