<script lang="ts">
  import { api, data } from '$/api/client'
  import Flow from '$/flow/Flow.svelte'
  import Select from '$/flow/Select.svelte'
  import { preview, remember } from '$/flow/flow.svelte'
  import NextRuns from '$/form/NextRuns.svelte'
  import SchedulePicker from '$/form/SchedulePicker.svelte'
  import SchemaForm from '$/form/SchemaForm.svelte'
  import { createHref } from '$/form/href'
  import { type Schedule, nightly } from '$/form/schedule'
  import { scheduleFields } from '$/form/tailor'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import type { Body } from '$/parts/form'
  import { session } from '$/session/session.svelte'
  import areas from '$/texts/en/areas'
  import flow from '$/texts/en/flow'
  import inputs from '$/texts/en/inputs'
  import texts from '$/texts/en/jobs'
  import { workOf } from './job'

  const t = texts.setup
  const presets: Record<string, Body> = { action: {}, guest: {}, host: {} }

  const tenant = session.tenant
  const { saved, reset } = remember('job', tenant, { schedule: nightly as Schedule, scheduled: false, type: 'action', job: '' })
  const jobs = follow('job')
  const job = $derived(jobs.get(`${tenant}/${saved.job}`))
  let runs = $state(false)

  const actual = preview(
    () => job && { name: job.name, revision: job.modified },
    async ({ name }) => (await data(api.GET('/v1/jobs/{name}/next', { params: { path: { name }, query: { tenant } } }))) ?? [],
  )
  const step = $derived(job ? 'done' : saved.scheduled ? 'work' : 'schedule')
  const schedule = $derived(Object.fromEntries(scheduleFields.map((name) => [name, saved.schedule[name]])))
</script>

<Flow
  title={areas.jobs.setUp}
  above={{ title: texts.title, href: '/jobs' }}
  steps={t.steps}
  {step}
  {reset}
  loaded={jobs.loaded}
  problem={jobs.problem ?? actual.problem}
>
  {#if job}
    <p>{job.disabled ? t.disabled(job.name) : t.done(job.name)} {workOf(job)}</p>
    {#if !job.disabled}<NextRuns times={actual.answer} />{/if}
    <div class="flow-buttons"><Button look="primary" href="/jobs/{tenant}/{job.name}">{t.open}</Button></div>
  {:else if step === 'schedule'}
    <Card><SchedulePicker value={saved.schedule} set={(next) => (saved.schedule = next)} once bind:runs /></Card>
    <div class="flow-buttons">
      <Button look="primary" reason={runs ? undefined : inputs.schedule.never} onclick={() => (saved.scheduled = true)}>
        {flow.next}
      </Button>
      <Button href={createHref('job')}>{t.unscheduled}</Button>
    </div>
  {:else}
    <div class="flow-fields"><Select label={t.type} options={t.types} bind:value={saved.type} /></div>
    {#if saved.type === 'action'}<p class="soft">{t.snapshots}</p>{/if}
    {#key saved.type}
      <SchemaForm
        kind="job"
        {tenant}
        preset={{ [saved.type]: presets[saved.type] }}
        only={['name', saved.type]}
        omit={Object.keys(presets).filter((type) => type !== saved.type)}
        extra={schedule}
        verb={t.create}
        done={({ name }) => (saved.job = String(name))}
      />
    {/key}
    <div class="flow-buttons"><Button onclick={() => (saved.scheduled = false)}>{t.changeSchedule}</Button></div>
  {/if}
</Flow>
