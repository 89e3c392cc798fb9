<script lang="ts">
  import DeleteButton from '$/form/DeleteButton.svelte'
  import EditButton from '$/form/EditButton.svelte'
  import { bytes, moment } from '$/format'
  import { follow } from '$/live/store.svelte'
  import { reasonsOf, verdicts } from '$/live/conditions.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import Rows from '$/parts/Rows.svelte'
  import State from '$/parts/State.svelte'
  import { route } from '$/route.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/recovery'
  import FailoverSteps from './FailoverSteps.svelte'
  import { type Replication, clock, endTest, failOver, keyOf, lagOf, look, measured, newestOf, perform, retentionOf, retry, rpoOf, stateOf } from './recovery.svelte'

  let { tenant, name, tab = '' }: { tenant: string; name: string; tab?: string } = $props()

  const [plans, states, failovers, time] = [follow('recovery_plan'), follow('replication'), follow('failover'), clock()]
  const plan = $derived(plans.get(`${tenant}/${name}`))
  const runs = $derived(failovers.items.filter((run) => run.tenant === tenant && run.plan === name).sort((a, b) => b.created! - a.created!))
  const conditionsOf = verdicts('recovery_plan', () => [states.items, runs])
  const problems = $derived(reasonsOf(conditionsOf({ tenant, name })))
  const forbidden = $derived(refusal('update', 'recovery_plan', tenant, name))
  const kept = $derived(runs[0]?.state === 'running' && runs[0].keep)
  const reason = $derived(forbidden ?? (runs[0]?.state === 'running' && !kept ? t.busy : undefined))
  const selection = $derived(plan?.vms ?? Object.entries(plan?.selector ?? {}).map(([key, value]) => `${key}=${value}`))

  function pointsOf(rep: Replication) {
    const all = [...(rep.targets ?? []), ...(rep.points ?? []).map((point) => ({ region: t.here, point }))]
    return all.flatMap(({ region, point: p }) => (p ? [[region, p.number, moment(p.partial_at ?? p.time), p.partial_at ? t.partial(p.vms) : p.vms, bytes(p.sent_bytes ?? 0)].map((text) => ({ text }))] : []))
  }
</script>

<ObjectPage kind="recovery_plan" {name} {tenant} {tab} above={{ title: t.title, href: '/recovery' }} object={states.get(`${tenant}/${name}`)} list={states} why={!!plan}>
  {#snippet state(rep)}<State {...look(stateOf(rep, conditionsOf(rep)))} />{/snippet}
  {#snippet about()}{plan?.description ?? ''}{/snippet}
  {#snippet actions(rep)}
    {#if plan}
      {const owns = $derived(rep.role === 'owner')}
      {const move = $derived(owns === !!rep.home ? 'execute' : 'back')}
      {#if owns}<Button icon="restart" reason={forbidden} onclick={() => perform('sync', rep)}>{t.verbs.sync}</Button>{/if}
      {#if owns && rep.waiting?.length}<Button icon="play" {reason} onclick={() => retry(rep)}>{t.verbs.retry}</Button>{/if}
      {#if kept}
        <Button icon="stop" reason={forbidden} onclick={() => endTest(rep)}>{t.verbs.endTest}</Button>
      {:else}
        <Button icon="play" {reason} onclick={() => failOver('test', rep)}>{t.verbs.test}</Button>
      {/if}
      <Button icon="move" {reason} onclick={() => failOver(move, rep)}>{t.verbs[move]}</Button>
      {#if !owns && plan.strategy !== 'graceful'}
        <Button icon="warn" reason={forbidden} onclick={() => failOver('force', rep)}>{t.verbs.force}</Button>
      {:else if owns && (rep.awaited?.length || (runs[0]?.state === 'running' && runs[0].mode !== 'test' && runs[0].from === rep.owner_region))}
        <Button icon="warn" reason={forbidden} onclick={() => perform('keep', rep)}>{t.verbs.keep}</Button>
      {/if}
      {#if owns}<EditButton kind="recovery_plan" object={plan} />{/if}
      <DeleteButton kind="recovery_plan" object={plan} then={() => route.go('/recovery')} />
    {/if}
  {/snippet}
  {#snippet children(rep)}
    <Card>
      <Facts
        facts={[
          { name: t.problem, value: problems, hidden: !problems },
          { name: t.role, value: t.roles[rep.role] },
          { name: t.owner, value: rep.owner_region },
          { name: t.targets, value: plan?.to?.join(', '), hidden: rep.role !== 'owner' },
          { name: t.vms, value: selection.join(', '), hidden: !plan },
          { name: t.lag, value: lagOf(rep, time.now) || undefined, hidden: !plan },
          { name: t.rpo, value: rpoOf(plan), hidden: !plan },
          { name: t.retention, value: plan && retentionOf(plan), hidden: !plan },
          { name: t.strategy, value: plan?.strategy ?? 'manual', hidden: !plan },
          { name: t.automatic, value: newestOf(rep)?.witness ? t.armed : t.notArmed, hidden: !plan },
          { name: t.term, value: rep.ownership.term },
        ]}
      />
    </Card>
    {#if rep.waiting?.length}
      <Card title={t.waiting}>
        <Rows
          heads={[t.name, t.reason, t.starts]}
          rows={rep.waiting.map((vm) => [vm.name, vm.reason, t.startsWith[vm.left_behind ? 'failback' : vm.pending ? 'pending' : 'retry']].map((text) => ({ text })))}
          empty=""
        />
      </Card>
    {/if}
    {#if runs[0]}<FailoverSteps run={runs[0]} />{/if}
    <Card title={t.points}><Rows heads={[t.region, t.point, t.time, t.vms, t.sent]} rows={pointsOf(rep)} empty={t.noPoints} /></Card>
    <Card title={t.failovers}>
      <Rows
        heads={[t.time, t.mode, t.direction, t.state, t.rpo, t.rto]}
        rows={runs.map((run) => [
          { text: moment(run.began_at), href: `/failovers/${keyOf(run)}` },
          ...[t.modes[run.retry ? 'retry' : run.mode], t.fromTo(run.from, run.to), look(run.state).text, measured(run, run.rpo_ns), measured(run, run.rto_ns)].map((text) => ({ text })),
        ])}
        empty={t.noFailovers}
      />
    </Card>
  {/snippet}
</ObjectPage>
