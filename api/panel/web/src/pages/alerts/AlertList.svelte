<script lang="ts">
  import { plain } from '$/act/wording'
  import type { Objects } from '$/api/client'
  import CreateButton from '$/form/CreateButton.svelte'
  import { rowActions } from '$/form/actions'
  import { createHref } from '$/form/href'
  import { moment } from '$/format'
  import { titleOfAlert } from '$/health/finding'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import { hrefOf } from '$/pages/registry'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows from '$/parts/Rows.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import Time from '$/parts/Time.svelte'
  import type { Column } from '$/parts/table'
  import { route } from '$/route.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/alerts'
  import areas from '$/texts/en/areas'
  import Routing from './Routing.svelte'
  import Trends from './Trends.svelte'
  import { type Alert, change, conditionOf, matchText, silence, toneOf } from './alert'

  let { tab = '' }: { tab?: string } = $props()

  const [alerts, silences, rules] = [follow('alert'), follow('silence'), follow('alert_rule')]
  const status = polled<Objects['Alerting']>(
    () => '/v1/alerting',
    () => [alerts.items, silences.items, rules.items],
  )
  const muted = $derived(new Set(status.now?.firing?.filter((alert) => alert.muted_by).map((alert) => alert.name)))
  const firing = $derived(alerts.items.filter((alert) => alert.state === 'firing'))
  const rows = $derived((tab ? alerts.items.filter((alert) => alert.state !== 'firing') : firing).toSorted((a, b) => b.created! - a.created!))
  const tabs = $derived(
    Object.entries(t.tabs).map(([id, title]) => (id === 'firing' ? { id: '', title, count: firing.length } : { id, title })),
  )
  const stateOf = (alert: Alert): string =>
    muted.has(alert.name) ? t.muted : alert.state === 'firing' && alert.acked_by ? t.acked : alert.state

  /** A built-in rule is replaced by creating a rule with its name. */
  function ruleActions(rule: Objects['AlertRule']) {
    if (rule.id) return rowActions('alert_rule', rule)
    const run = (): void => route.go(createHref('alert_rule', rule))
    return [{ icon: 'edit' as const, label: t.override(rule.name), reason: refusal('create', 'alert_rule'), run }]
  }

  const columns: Column<Alert>[] = [
    { id: 'summary', title: t.summary, value: titleOfAlert, cell: summary },
    { id: 'severity', title: t.severity, value: (alert) => alert.severity, minor: true },
    { id: 'state', title: t.state, value: stateOf, width: 130, minor: true },
    { id: 'rule', title: t.rule, value: (alert) => alert.rule, width: 150, minor: true },
    { id: 'started', title: t.started, value: (alert) => alert.started_at, cell: started, width: 120, minor: true },
    { id: 'actions', title: t.actions, value: () => '', cell: buttons, width: 100, end: true },
  ]
</script>

{#snippet summary(alert: Alert)}<State tone={toneOf(alert)} text={titleOfAlert(alert)} title={alert.summary} />{/snippet}
{#snippet started(alert: Alert)}<Time at={alert.started_at} />{/snippet}
{#snippet buttons(alert: Alert)}
  {#if alert.state === 'firing'}
    <Button look="quiet" icon="check" label={t.ack} reason={refusal('update', 'alert')} onclick={() => change('ack', alert)} />
    <Button look="quiet" icon="bell" label={t.silence} reason={refusal('create', 'silence')} onclick={() => silence(alert)} />
  {/if}
{/snippet}

<Page title={t.title} base="/alerts" {tabs} fill={tab === '' || tab === 'resolved'}>
  {#snippet about()}{t.about}{/snippet}
  {#snippet actions()}
    {#if tab === 'rules'}<CreateButton kind="alert_rule" look="plain" />{/if}
    <CreateButton kind="silence" look="plain" />
    <Button icon="plus" look="primary" href="/setup/alerts" reason={refusal('create', 'receiver')}>{areas.alerts.setUp}</Button>
  {/snippet}
  {#if alerts.problem}<ProblemView problem={alerts.problem} retry={() => alerts.read()} />{/if}
  {#if status.now?.stale}<p role="status">{t.stale}</p>{/if}
  {#each status.now?.failures ?? [] as failure (failure.name)}<p role="status">{t.failing(failure.name, failure.error)}</p>{/each}
  {#if tab === 'routing'}<Routing status={status.now} />
  {:else if tab === 'trends'}<Trends />
  {:else if tab === 'rules'}
    <Card>
      <div class="rules">
        <Rows
          heads={t.ruleHeads}
          rows={(status.now?.rules ?? []).map((rule) => [
            { text: rule.name, href: rule.id && hrefOf('alert_rule', rule.name) },
            ...[rule.severity ?? 'warning', rule.id ? t.user : t.builtIn, conditionOf(rule), plain(rule.description ?? '')].map((text) => ({ text })),
            { acts: ruleActions(rule) },
          ])}
          empty=""
        />
      </div>
    </Card>
  {:else if tab === 'silences'}
    <Card>
      <Rows
        heads={t.silenceHeads}
        rows={silences.items.map((one) => [
          ...[one.name, matchText(one), moment(one.end), one.reason].map((text) => ({ text })),
          { acts: rowActions('silence', one) },
        ])}
        empty={t.noSilences}
      />
    </Card>
  {:else}
    <Table name="alerts" label={t.title} {rows} {columns} loaded={alerts.loaded} keyOf={(one) => one.name} href={(one) => `/alert/${one.name}`}>
      {#snippet empty()}<p>{tab ? t.noneResolved : status.now?.stale ? t.noneKnown : t.noneFiring}</p>{/snippet}
    </Table>
  {/if}
</Page>

<style>
  /* The condition and the description wrap, so that the buttons stay visible. */
  .rules :global(tbody td:is(:nth-child(4), :nth-child(5))) {
    min-width: 20ch;
    white-space: normal;
  }
</style>
