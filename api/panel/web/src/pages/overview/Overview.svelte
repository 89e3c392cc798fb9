<script lang="ts">
  import type { Objects } from '$/api/client'
  import { health } from '$/frame/health.svelte'
  import { factsOf } from '$/frame/resilience'
  import { unreachable } from '$/frame/unreachable.svelte'
  import type { Finding } from '$/health/finding'
  import { figures } from '$/live/figures.svelte'
  import { follow } from '$/live/store.svelte'
  import { unresolved } from '$/live/tasks'
  import TaskLines from '$/pages/tasks/TaskLines.svelte'
  import { ended } from '$/pages/tasks/task'
  import TenantUsage from '$/pages/tenants/TenantUsage.svelte'
  import { stateOf, stateText, toneOf } from '$/pages/vms/guest'
  import { followGuests } from '$/pages/vms/guests.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Page from '$/parts/Page.svelte'
  import State from '$/parts/State.svelte'
  import { refusal } from '$/session/can.svelte'
  import { session } from '$/session/session.svelte'
  import areas from '$/texts/en/areas'
  import t from '$/texts/en/overview'
  import Attention from './Attention.svelte'
  import Changes from './Changes.svelte'
  import Gauges from './Gauges.svelte'
  import Usage from './Usage.svelte'
  import { followIncidents } from './incidents.svelte'
  import { capacity, loadOf } from './summary'

  const tasksMax = 8
  const quorumCodes = ['quorum_lost', 'node_down', 'vm_down']
  const nodes = follow('node')
  const instances = follow('instance')
  const vms = follow('vm')
  const tasks = follow('task', unresolved)
  const pools = follow('pool')
  const guests = followGuests()
  const incidents = followIncidents()

  const seesCluster = $derived(!session.tenants.length)
  const stats = figures<{ items: Objects['NodeStats'][] }>(() => (seesCluster ? '/v1/stats/nodes' : undefined))
  const load = $derived(loadOf((stats.now?.items ?? []).filter(({ node }) => nodes.get(node)?.lease === 'live' && !nodes.get(node)?.witness)))
  const loaded = $derived(nodes.loaded && pools.loaded && guests.loaded)
  const whole = $derived(loaded ? capacity(nodes.items, pools.items, vms.items, instances.items) : undefined)
  // The steps of an incident need a quorum, so its card gives way to that of the quorum.
  const covered = (finding: Finding): boolean =>
    unreachable.outage?.lost ? quorumCodes.includes(finding.condition?.code ?? '') : incidents.covers(finding)
  const running = $derived(tasks.items.filter((task) => !ended(task)).sort((a, b) => (b.created ?? 0) - (a.created ?? 0)))
  const states = $derived([...new Set(guests.items.map((guest) => stateOf(guest)))].sort())
</script>

<Page title={t.title}>
  {#snippet state()}
    {#each states as one (one)}
      {const members = $derived(guests.items.filter((guest) => stateOf(guest) === one))}
      {#if members[0]}
        <a class="soft" href="/vms?q=state:{one}"><State tone={toneOf(members[0])} text={t.count(members.length, stateText(members[0]))} /></a>
      {/if}
    {/each}
  {/snippet}
  {#snippet actions()}
    <Button icon="plus" look="primary" href="/vms/new" reason={refusal('create', 'vm')}>{areas.vms.create}</Button>
  {/snippet}

  {#if unreachable.outage?.lost}
    {#await import('./QuorumCard.svelte') then { default: QuorumCard }}
      {#if unreachable.outage}<QuorumCard quorum={unreachable.outage} />{/if}
    {/await}
  {:else if incidents.seen}
    {#await import('./IncidentCards.svelte') then { default: IncidentCards }}<IncidentCards {incidents} />{/await}
  {/if}
  {#if seesCluster}<Gauges {whole} {load} />{/if}

  <div class="grid">
    <Attention {covered} hasVMs={vms.items.length > 0} />
    {#each session.tenants as tenant (tenant)}<TenantUsage name={tenant} title={tenant} />{/each}
    {#if seesCluster}
      <div class="column">
        {#await import('./NodeLoads.svelte') then { default: NodeLoads }}<NodeLoads shares={whole?.nodes} {load} />{/await}
        <Card title={t.survives}>
          <dl>
            {#each factsOf(health.status) as fact (fact.name)}
              <dt class="soft">{fact.name}</dt>
              <dd><State tone={fact.tone} text={fact.text} long /><small class="soft">{fact.more}</small></dd>
            {/each}
          </dl>
        </Card>
      </div>
    {/if}
    {#if whole && vms.items.length}<Usage memory={whole.memory} />{/if}
    <Changes />
    <Card title={t.tasks}>
      <TaskLines tasks={running.slice(0, tasksMax)} empty={tasks.loaded ? t.tasksNone : t.gauges.loading} />
      {#if running.length > tasksMax}<p><a href="/tasks">{t.more(running.length - tasksMax)}</a></p>{/if}
    </Card>
  </div>
</Page>

<style>
  .grid,
  .column {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--space-4);
  }
  .column {
    align-content: start;
  }
  @media (min-width: 1101px) {
    .grid {
      grid-template-columns: repeat(2, minmax(0, 1fr));
    }
  }
  a {
    line-height: 24px;
  }
  dl {
    display: grid;
    grid-template-columns: auto 1fr;
    gap: 6px var(--space-5);
  }
  small {
    display: block;
    margin-left: 15px;
  }
</style>
