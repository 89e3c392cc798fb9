<script lang="ts">
  import { follow } from '$/live/store.svelte'
  import { verdicts } from '$/live/conditions.svelte'
  import Button from '$/parts/Button.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import type { Column } from '$/parts/table'
  import { refusal } from '$/session/can.svelte'
  import { settings } from '$/settings.svelte'
  import areas from '$/texts/en/areas'
  import t from '$/texts/en/recovery'
  import { type Replication, clock, keyOf, lagOf, look, rpoOf, stateOf } from './recovery.svelte'

  const [plans, states, time] = [follow('recovery_plan'), follow('replication'), clock()]
  const rows = $derived(states.items.filter((rep) => !settings.tenant || rep.tenant === settings.tenant))
  const conditionsOf = verdicts('recovery_plan', () => states.items)
  const lookOf = (rep: Replication) => look(stateOf(rep, conditionsOf(rep)))

  const columns: Column<Replication>[] = [
    { id: 'name', title: t.name, value: (rep) => rep.name },
    { id: 'state', title: t.state, value: (rep) => lookOf(rep).text, cell: status, width: 140 },
    { id: 'role', title: t.role, value: (rep) => t.roles[rep.role], width: 100 },
    { id: 'owner', title: t.owner, value: (rep) => rep.owner_region, minor: true },
    { id: 'targets', title: t.targets, value: (rep) => rep.targets?.map((target) => target.region).join(', '), minor: true },
    { id: 'lag', title: t.lag, value: (rep) => lagOf(rep, time.now), width: 110 },
    { id: 'rpo', title: t.rpo, value: (rep) => rpoOf(plans.get(keyOf(rep))), width: 90, minor: true },
    { id: 'tenant', title: t.tenant, value: (rep) => rep.tenant, width: 110, minor: true },
  ]
</script>

{#snippet create(look: 'primary' | 'plain')}
  <Button icon="plus" {look} href="/setup/recovery" reason={refusal('create', 'recovery_plan')}>{areas.recovery.setUp}</Button>
{/snippet}
{#snippet status(rep: Replication)}<State {...lookOf(rep)} />{/snippet}

<Page title={t.title} fill>
  {#snippet about()}{t.about}{/snippet}
  {#snippet actions()}{@render create('primary')}{/snippet}
  {#if states.problem}<ProblemView problem={states.problem} retry={() => states.read()} />{/if}
  <Table name="recovery" label={t.title} {rows} {columns} loaded={states.loaded} {keyOf} href={(rep) => `/recovery/${keyOf(rep)}`}>
    {#snippet empty()}<p>{t.none}</p>{@render create('plain')}{/snippet}
  </Table>
</Page>
