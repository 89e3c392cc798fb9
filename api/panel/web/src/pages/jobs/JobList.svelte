<script lang="ts">
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import type { Column } from '$/parts/table'
  import { refusal } from '$/session/can.svelte'
  import { settings } from '$/settings.svelte'
  import areas from '$/texts/en/areas'
  import t from '$/texts/en/jobs'
  import { followConditions } from '$/live/conditions.svelte'
  import { type Job, look, scheduleOf, stateOf, workOf } from './job'

  const jobs = follow('job')
  const states = follow('job_state')
  const conditions = followConditions({ kind: 'job' }, () => [jobs.items, states.items])
  const rows = $derived(jobs.items.filter((job) => !settings.tenant || job.tenant === settings.tenant))
  const keyOf = (job: Job): string => `${job.tenant}/${job.name}`
  const lookOf = (job: Job) => look(stateOf(job, states.get(keyOf(job)), conditions.of(job)))

  const columns: Column<Job>[] = [
    { id: 'name', title: t.name, value: (job) => job.name },
    { id: 'state', title: t.state, value: (job) => lookOf(job).text, cell: status, width: 130 },
    { id: 'schedule', title: t.schedule, value: scheduleOf },
    { id: 'work', title: t.work, value: workOf, minor: true },
    { id: 'tenant', title: t.tenant, value: (job) => job.tenant, width: 110, minor: true },
  ]
</script>

{#snippet create(look: 'primary' | 'plain')}
  <Button icon="plus" {look} href="/setup/job" reason={refusal('create', 'job')}>{areas.jobs.setUp}</Button>
{/snippet}
{#snippet status(job: Job)}<State {...lookOf(job)} />{/snippet}

<Page title={t.title} fill>
  {#snippet about()}{t.about}{/snippet}
  {#snippet actions()}
    {#if !refusal('list', 'plugin')}<Button href="/plugins">{areas.plugins.title}</Button>{/if}
    {@render create('primary')}
  {/snippet}
  {#if jobs.problem}<ProblemView problem={jobs.problem} retry={() => jobs.read()} />{/if}
  {#if conditions.problem && !jobs.problem}<ProblemView problem={conditions.problem} />{/if}
  <Table name="jobs" label={t.title} {rows} {columns} loaded={jobs.loaded} {keyOf} href={(job) => `/jobs/${keyOf(job)}`}>
    {#snippet empty()}<p>{t.none}</p>{@render create('plain')}{/snippet}
  </Table>
</Page>
