<script lang="ts">
  import { type Objects, type Problem, api, data, problemOf } from '$/api/client'
  import EditButton from '$/form/EditButton.svelte'
  import { localTimes, moment, percent } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/jobs'
  import JobGraph from './JobGraph.svelte'
  import JobRun from './JobRun.svelte'
  import Timeline from './Timeline.svelte'
  import { followConditions } from '$/live/conditions.svelte'
  import { type Job, hasActiveRuns, isActive, look, perform, scheduleOf, spanOf, stateOf, vmsOf, workOf } from './job'

  let { tenant, name, tab = '' }: { tenant: string; name: string; tab?: string } = $props()

  const jobs = follow('job')
  const states = follow('job_state')
  const conditions = followConditions({ kind: 'job' }, () => [jobs.items, states.items])
  const job = $derived(jobs.get(`${tenant}/${name}`))
  const record = $derived(states.get(`${tenant}/${name}`))
  const lookOf = (job: Job) => look(stateOf(job, states.get(`${tenant}/${job.name}`), conditions.of(job)))
  const revision = $derived(`${job?.modified}.${record?.modified}`)

  let answer = $state.raw<Objects['JobStatus']>()
  let problem = $state.raw<Problem>()
  let choice = $state.raw<{ id?: string; number: number }>()
  const status = $derived(answer?.job?.id === job?.id ? answer : undefined)
  const runs = $derived(status?.runs ?? [])
  const chosen = $derived(
    runs.find((run) => choice?.id === job?.id && run.number === choice?.number) ?? runs.find((run) => run.state !== 'skipped') ?? runs[0],
  )

  $effect(() => {
    const asked = revision
    if (!job) return
    let timer: ReturnType<typeof setTimeout> | undefined
    let gone = false
    const load = async (): Promise<void> => {
      try {
        const read = await data(api.GET('/v1/jobs/{name}/status', { params: { path: { name }, query: { tenant } } }))
        if (gone || asked !== revision) return
        ;[answer, problem] = [read, undefined]
      } catch (cause) {
        if (!gone) problem = problemOf(cause)
      }
      if (!gone && (problem || answer?.runs?.some((run) => isActive(run.state)))) timer = setTimeout(load, 1000)
    }
    void load()
    return () => {
      gone = true
      clearTimeout(timer)
    }
  })

  const both = (p50: number, p95: number): string => t.percentiles(spanOf(p50 / 1e6), spanOf(p95 / 1e6))
</script>

<ObjectPage kind="job" {name} {tenant} {tab} above={{ title: t.title, href: '/jobs' }} object={job} list={jobs} why>
  {#snippet state(job)}<State {...lookOf(job)} />{/snippet}
  {#snippet about(job)}{job.description ?? ''}{/snippet}
  {#snippet actions(job)}
    {const toggle = $derived(job.disabled ? 'enable' : 'disable')}
    <Button icon="play" reason={refusal('execute', 'job', tenant, name)} onclick={() => perform('execute', job)}>{t.verbs.execute}</Button>
    {#if hasActiveRuns(record)}
      <Button icon="stop" reason={refusal('stop', 'job', tenant, name)} onclick={() => perform('cancel', job)}>{t.verbs.cancel}</Button>
    {/if}
    <Button icon="power" reason={refusal('update', 'job', tenant, name)} onclick={() => perform(toggle, job)}>{t.verbs[toggle]}</Button>
    <EditButton kind="job" object={job} />
    <Button icon="delete" reason={refusal('delete', 'job', tenant, name)} onclick={() => perform('delete', job)}>{t.verbs.delete}</Button>
  {/snippet}
  {#snippet children(job)}
    {const s = $derived(status?.stats)}
    {const worst = $derived(conditions.of(job)?.[0])}
    {#if problem}<ProblemView {problem} />{/if}
    <Card>
      <Facts
        facts={[
          { name: t.health, value: localTimes(worst?.reason ?? ''), hidden: !worst },
          { name: t.state, value: localTimes(status?.summary ?? '') },
          { name: t.schedule, value: scheduleOf(job) },
          { name: t.next, value: status?.next?.slice(0, 3).map(moment).join(' · '), hidden: !status?.next?.length },
          { name: t.work, value: workOf(job) },
          { name: t.vms, value: vmsOf(job), hidden: !vmsOf(job) },
          { name: t.owner, value: record?.owner },
          { name: t.successRate, value: s && percent(s.success_rate, 1), hidden: !s?.samples },
          { name: t.duration, value: s && both(s.duration_p50_ns, s.duration_p95_ns), hidden: !s?.samples },
          { name: t.lateness, value: s && both(s.lateness_p50_ns, s.lateness_p95_ns), hidden: !s?.samples },
          { name: t.missed, value: record?.missed, hidden: !record?.missed },
        ]}
      />
    </Card>
    <JobGraph {job} jobs={jobs.items.filter((other) => other.tenant === tenant)} {lookOf} />
    {#if chosen}{#key chosen.id}<JobRun {job} run={chosen} />{/key}{/if}
    <Card title={t.runs}>
      <Timeline {runs} chosen={chosen?.number} choose={(number) => (choice = { id: job.id, number })} />
    </Card>
  {/snippet}
</ObjectPage>
