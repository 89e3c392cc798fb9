<script lang="ts">
  import type { Objects } from '$/api/client'
  import CreateButton from '$/form/CreateButton.svelte'
  import KindTable from '$/form/KindTable.svelte'
  import { rowActions } from '$/form/actions'
  import { duration, moment } from '$/format'
  import { follow } from '$/live/store.svelte'
  import { hrefOf } from '$/pages/registry'
  import Card from '$/parts/Card.svelte'
  import Rows from '$/parts/Rows.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/alerts'
  import { matchText, test } from './alert'

  let { status }: { status?: Objects['Alerting'] } = $props()

  const [routes, receivers] = [follow('alert_route'), follow('receiver')]
  const cells = (...texts: (string | undefined)[]): { text?: string }[] => texts.map((text) => ({ text }))
  const to = (step: { to?: string[] | null; rotation?: string }): string =>
    [...(step.to ?? []), ...(step.rotation ? [t.onCallIn(step.rotation)] : [])].join(', ')
  const escalation = (route: Objects['AlertRoute']): string =>
    (route.escalations ?? []).map((step) => `${duration(step.after_ns / 1e9)}: ${to(step)}`).join('; ')
</script>

<Card title={t.routes}>
  {#snippet more()}<CreateButton kind="alert_route" look="plain" />{/snippet}
  <Rows
    heads={t.routeHeads}
    rows={routes.items.map((one) => [
      { text: one.name, href: hrefOf('alert_route', one.name) },
      ...cells(matchText(one), to(one), escalation(one)),
      { acts: rowActions('alert_route', one) },
    ])}
    empty={t.noRoutes}
  />
</Card>
<Card title={t.receivers}>
  {#snippet more()}<CreateButton kind="receiver" look="plain" />{/snippet}
  <Rows
    heads={t.receiverHeads}
    rows={receivers.items.map((one) => [
      { text: one.name, href: hrefOf('receiver', one.name) },
      ...cells(one.type, status?.failures?.find((failure) => failure.name === one.name)?.error ?? t.noFailure),
      {
        acts: [
          { icon: 'play', label: t.test, reason: refusal('update', 'receiver'), run: () => test(one.name) },
          ...rowActions('receiver', one),
        ],
      },
    ])}
    empty={t.noReceivers}
  />
</Card>
{#if status?.on_call?.length}
  <Card title={t.onCall}>
    <Rows heads={t.onCallHeads} rows={status.on_call.map((one) => cells(one.rotation, one.user, moment(one.until)))} empty="" />
  </Card>
{/if}
<KindTable kind="rotation" />
<KindTable kind="oncall_override" />
