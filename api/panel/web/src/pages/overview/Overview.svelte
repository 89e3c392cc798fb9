<script lang="ts">
  import { type Objects, api, data } from '$/api/client'
  import { bytes, number, percent } from '$/format'
  import { health } from '$/frame/health.svelte'
  import { factsOf } from '$/frame/resilience'
  import { unreachable } from '$/frame/unreachable.svelte'
  import { figures } from '$/live/figures.svelte'
  import { follow, live } from '$/live/store.svelte'
  import Card from '$/parts/Card.svelte'
  import Meter from '$/parts/Meter.svelte'
  import Page from '$/parts/Page.svelte'
  import State from '$/parts/State.svelte'
  import Time from '$/parts/Time.svelte'
  import { actorOf } from '$/parts/actor'
  import { hrefOf } from '$/pages/registry'
  import ProposalCard from '$/pages/runbooks/ProposalCard.svelte'
  import TaskLines from '$/pages/tasks/TaskLines.svelte'
  import { ended } from '$/pages/tasks/task'
  import TenantUsage from '$/pages/tenants/TenantUsage.svelte'
  import { Guests, stateOf } from '$/pages/vms/guest'
  import { session } from '$/session/session.svelte'
  import t from '$/texts/en/overview'
  import runbooks from '$/texts/en/runbooks'
  import Counts from './Counts.svelte'
  import Health from './Health.svelte'
  import Usage from './Usage.svelte'
  import { sentenceOf } from './change'
  import { byPeople, capacity, failedTasks, loadOf, recent } from './summary'

  const nodes = follow('node')
  const instances = follow('instance')
  const vms = follow('vm')
  const tasks = follow('task')
  const pools = follow('pool')
  const alerts = follow('alert')

  const stats = figures<{ items: Objects['NodeStats'][] }>(() => (session.tenants.length ? undefined : '/v1/stats/nodes'))
  const load = $derived(loadOf(stats.now?.items ?? []))

  const status = $derived(health.status)
  const whole = $derived(capacity(nodes.items, pools.items, vms.items, instances.items))
  const worries = $derived(failedTasks(tasks.items))
  const running = $derived(tasks.items.filter((task) => !ended(task)).sort((a, b) => (b.created ?? 0) - (a.created ?? 0)))

  const firing = $derived(alerts.items.filter((alert) => alert.state === 'firing'))
  const aboutMetrics = $derived(firing.filter((alert) => !alert.labels?.event)) // Health lists the others
  const joined = new Guests()
  const states = $derived(joined.join(vms.items, (id) => instances.get(id)).map((guest) => stateOf(guest)))
  const counts = $derived.by(() => {
    const count = (...wanted: string[]): number => states.filter((state) => wanted.includes(state)).length
    const [up, stopped] = [count('running', 'migrating'), count('stopped')]
    const other = states.length - up - stopped
    const online = nodes.items.filter((node) => node.lease === 'live' && !unreachable.nodes.has(node.name)).length
    const all = nodes.items.length
    return [
      { label: t.counts.running, value: number(up), href: '/vms?q=state:running', tone: 'good' as const },
      { label: t.counts.stopped, value: number(stopped), href: '/vms?q=state:stopped', tone: 'idle' as const },
      { label: t.counts.other, value: number(other), href: '/vms', tone: other ? ('warn' as const) : ('idle' as const) },
      ...(all ? [{ label: t.counts.nodes, value: t.of(number(online), number(all)), href: '/nodes', tone: toneOf(online === all) }] : []),
      ...(alerts.problem ? [] : [{ label: t.counts.alerts, value: number(firing.length), href: '/alerts', tone: toneOf(!firing.length) }]),
    ]
  })
  const toneOf = (fine: boolean): 'good' | 'bad' => (fine ? 'good' : 'bad')

  const linesMax = 8
  const changesMax = 12
  let changes = $state.raw<Objects['TaggedRecord'][]>([])

  let unreadable = $state(false) // not everybody may read the audit log

  const add = (records: Objects['TaggedRecord'][]): void => {
    const known = new Set(changes.map((record) => record.index))
    changes = [...changes, ...records.filter((record) => byPeople(record) && !known.has(record.index))].sort((a, b) => b.index - a.index).slice(0, changesMax)
  }
  $effect(() => live.onRecord((record) => add([record])))
  $effect(() => {
    recent(changesMax, (query) => data(api.GET('/v1/audit', { params: { query: { ...query, outcome: 'done' } } }))).then(add, () => (unreadable = true))
  })
</script>

<Page title={status?.region ? `${t.title}: ${status.region}` : t.title}>
  {#snippet about()}{status?.leader ? t.led(status.leader) : ''}{/snippet}

  <Health changes={counts.map(({ value }) => value).join()} />

  <ProposalCard title={runbooks.pending} filter={(proposal) => proposal.state === 'pending'} />

  <Counts {counts} />

  {#if aboutMetrics.length}
    <Card title={t.metricAlerts}>
      <ul class="worries">
        {#each aboutMetrics.slice(0, linesMax) as alert (alert.name)}
          <li><State tone={alert.severity === 'critical' ? 'bad' : 'warn'} text="" /><a href={hrefOf('alert', alert.name)}>{alert.summary}</a></li>
        {/each}
      </ul>
      {#if aboutMetrics.length > linesMax}<p class="soft">{t.more(aboutMetrics.length - linesMax)}</p>{/if}
    </Card>
  {/if}

  {#if worries.length}
    <Card title={t.failedTasks}>
      <ul class="worries">
        {#each worries.slice(0, linesMax) as worry (worry.text)}
          <li><State tone="warn" text="" /><a href={hrefOf('task', worry.name)}>{worry.text}</a></li>
        {/each}
      </ul>
      {#if worries.length > linesMax}<p class="soft">{t.more(worries.length - linesMax)}</p>{/if}
    </Card>
  {/if}

  <div class="grid">
    {#if vms.items.length}<Usage memory={whole.memory} />{/if}
    {#each session.tenants as tenant (tenant)}<TenantUsage name={tenant} title={tenant} />{/each}
    {#if !session.tenants.length}
      <Card title={t.capacity}>
        <div class="meters">
          <Meter label={t.cpus} used={whole.cpusUsed} whole={whole.cpus} text={t.of(number(whole.cpusUsed), number(whole.cpus))} />
          <Meter label={t.memory} used={whole.memoryUsed} whole={whole.memory} text={t.of(bytes(whole.memoryUsed), bytes(whole.memory))} />
          <Meter label={t.storage} used={whole.storageUsed} whole={whole.storage} text={t.of(bytes(whole.storageUsed), bytes(whole.storage))} />
        </div>
      </Card>

      {#if load}
        <Card title={t.load}>
          <div class="meters">
            <Meter label={t.busy} used={load.cpu} whole={100} text={percent(load.cpu, 100)} />
            <Meter label={t.used} used={load.memory} whole={whole.memory} text={t.of(bytes(load.memory), bytes(whole.memory))} />
          </div>
        </Card>
      {/if}

      <Card title={t.survives}>
        <ul class="survival">
          {#each factsOf(status) as fact (fact.name)}
            <li><State tone={fact.tone} text="{fact.name}: {fact.text}" long /><span class="soft">{fact.more}</span></li>
          {/each}
        </ul>
      </Card>

      <Card title={t.nodes}>
        <table>
          <tbody>
            {#each whole.nodes as one (one.node.name)}
              <tr>
                <th scope="row"><State tone={unreachable.nodes.has(one.node.name) ? 'bad' : one.tone} text={one.node.name} /></th>
                <td class="number soft">{t.vms(one.vms)}</td>
                <td class="number soft">{load?.nodes.has(one.node.name) ? percent(load.nodes.get(one.node.name)!, 100) : ''}</td>
                <td class="number soft">{bytes(one.memoryUsed)} / {bytes(one.node.capacity?.memory_bytes)}</td>
              </tr>
            {/each}
          </tbody>
        </table>
      </Card>
    {/if}

    <Card title={t.tasks}>
      <TaskLines tasks={running.slice(0, linesMax)} empty={t.tasksNone} />
      {#if running.length > linesMax}<p><a href="/tasks">{t.more(running.length - linesMax)}</a></p>{/if}
    </Card>

    <Card title={t.changes}>
      {#if unreadable || !changes.length}<p class="soft">{unreadable ? t.changesHidden : t.changesNone}</p>{/if}
      <ul class="changes">
        {#each changes as record (record.index)}
          {@const change = sentenceOf(record)}
          <li>
            <span class="soft"><Time at={record.time} /></span>
            <a href="/audit/{record.index}">{actorOf(record.by)} {change.did} <strong>{change.name}</strong> {change.detail ?? ''}</a>
          </li>
        {/each}
      </ul>
    </Card>
  </div>
</Page>

<style>
  .grid {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 380px), 1fr));
    gap: var(--space-4);
  }
  .meters {
    display: grid;
    gap: var(--space-4);
  }
  .worries li {
    display: flex;
    align-items: baseline;
    gap: 7px; /* as in State */
    padding: 4px 0;
  }
  .survival li {
    display: flex;
    flex-wrap: wrap;
    justify-content: space-between;
    gap: 0 var(--space-4);
    padding: 6px 0;
  }
  table {
    width: 100%;
    border-spacing: 0;
  }
  th {
    padding: 6px 0;
    font-weight: 500;
    text-align: left;
  }
  td {
    text-align: right;
  }
  .changes a {
    color: var(--text);
  }
  .changes li {
    display: grid;
    grid-template-columns: 96px 1fr;
    gap: var(--space-3);
    padding: 5px 0;
    overflow-wrap: anywhere;
  }
</style>
