<script lang="ts">
  import { moment } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Diagnosis from '$/pages/runbooks/Diagnosis.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import Rows from '$/parts/Rows.svelte'
  import State from '$/parts/State.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/alerts'
  import { change, objectCell, pairs, silence, toneOf } from './alert'

  let { name, tab = '' }: { name: string; tab?: string } = $props()

  const alerts = follow('alert')
</script>

<ObjectPage kind="alert" {name} {tab} above={{ title: t.title, href: '/alerts' }} object={alerts.get(name)} list={alerts} why fixed>
  {#snippet state(alert)}<State tone={toneOf(alert)} text={alert.state} />{/snippet}
  {#snippet about(alert)}{alert.summary}{/snippet}
  {#snippet actions(alert)}
    {#if alert.state === 'firing'}
      <Button icon="check" reason={refusal('update', 'alert')} onclick={() => change('ack', alert)}>{t.ack}</Button>
      <Button icon="close" reason={refusal('update', 'alert')} onclick={() => change('resolve', alert)}>{t.resolve}</Button>
    {/if}
    <Button icon="bell" reason={refusal('create', 'silence')} onclick={() => silence(alert)}>{t.silence}</Button>
  {/snippet}
  {#snippet children(alert)}
    {const object = $derived(objectCell(alert.kind, alert.object))}
    {#snippet link()}<a href={object.href}>{object.text}</a>{/snippet}
    <Diagnosis kind="alert" {name} revision={alert.state} />
    <Card>
      <Facts
        facts={[
          { name: t.object, value: object.text, show: object.href ? link : undefined },
          { name: t.rule, value: alert.rule },
          { name: t.severity, value: alert.severity },
          { name: t.metric, value: alert.metric },
          { name: t.value, value: alert.value?.toString() },
          { name: t.threshold, value: alert.threshold?.toString() },
          { name: t.started, value: moment(alert.started_at) },
          { name: t.resolvedAt, value: alert.resolved_at && moment(alert.resolved_at) },
          { name: t.ackedBy, value: alert.acked_by },
          { name: t.comment, value: alert.comment },
          { name: t.labels, value: pairs(alert.labels).join(', ') },
        ]}
      />
    </Card>
    <Card title={t.deliveries}>
      <Rows
        heads={t.deliveryHeads}
        rows={(alert.deliveries ?? []).map((one) => [one.receiver, one.route, one.state, moment(one.at)].map((text) => ({ text })))}
        empty={t.noDeliveries}
      />
    </Card>
  {/snippet}
</ObjectPage>
