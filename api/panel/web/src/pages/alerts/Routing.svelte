<script lang="ts">
  import type { Objects } from '$/api/client'
  import { duration, moment } from '$/format'
  import { follow } from '$/live/store.svelte'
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
  <Rows heads={t.routeHeads} rows={routes.items.map((one) => cells(one.name, matchText(one), to(one), escalation(one)))} empty={t.noRoutes} />
</Card>
<Card title={t.receivers}>
  <Rows
    heads={t.receiverHeads}
    rows={receivers.items.map(({ name, type }) => [
      ...cells(name, type, status?.failures?.find((failure) => failure.name === name)?.error ?? t.noFailure),
      { acts: [{ icon: 'play', label: t.test, reason: refusal('update', 'receiver'), run: () => test(name) }] },
    ])}
    empty={t.noReceivers}
  />
</Card>
<Card title={t.onCall}>
  <Rows heads={t.onCallHeads} rows={(status?.on_call ?? []).map((one) => cells(one.rotation, one.user, moment(one.until)))} empty={t.noRotations} />
</Card>
