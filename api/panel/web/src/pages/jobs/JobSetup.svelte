<script lang="ts">
  import { api, data } from '$/api/client'
  import Flow from '$/flow/Flow.svelte'
  import Select from '$/flow/Select.svelte'
  import { preview, remember } from '$/flow/flow.svelte'
  import SchemaForm from '$/form/SchemaForm.svelte'
  import { createHref } from '$/form/href'
  import { moment } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Inputs from '$/parts/Inputs.svelte'
  import { type Body, draftOf } from '$/parts/form'
  import { session } from '$/session/session.svelte'
  import areas from '$/texts/en/areas'
  import flow from '$/texts/en/flow'
  import texts from '$/texts/en/jobs'
  import { workOf } from './job'
  import { scheduleIn, scheduleInputs } from './schedule'

  const t = texts.setup
  const shownMax = 5
  const presets: Record<string, Body> = { action: {}, guest: {}, host: {} }
  const weekday = new Intl.DateTimeFormat(undefined, { weekday: 'long' })

  const tenant = session.tenant
  const { saved, reset } = remember('job', tenant, { draft: draftOf(scheduleInputs), scheduled: false, type: 'action', job: '' })
  const jobs = follow('job')
  const job = $derived(jobs.get(`${tenant}/${saved.job}`))
  const { schedule, errors } = $derived(scheduleIn(saved.draft))
  const valid = $derived(!Object.keys(errors).length)

  const planned = preview(
    () => (valid && !job ? { tenant, ...schedule } : undefined),
    async (query) => (await data(api.GET('/v1/job_slots', { params: { query } }))) ?? [],
  )
  const actual = preview(
    () => job && { name: job.name, revision: job.modified },
    async ({ name }) => (await data(api.GET('/v1/jobs/{name}/next', { params: { path: { name }, query: { tenant } } }))) ?? [],
  )
  const times = $derived(job ? actual : planned)
  const step = $derived(job ? 'done' : saved.scheduled ? 'work' : 'schedule')
  const beside = $derived(step === 'schedule' && scheduleInputs.some(({ field }) => times.problem?.fields[field]))
</script>

{#snippet next()}
  <Card title={t.next}>
    <ul aria-label={t.next} aria-live="polite">
      {#each times.answer?.slice(0, shownMax) ?? [] as time (time)}
        <li><time datetime={time}>{weekday.format(new Date(time))}, {moment(time)}</time></li>
      {:else}
        <li class="soft">{times.answer || times.problem || !valid ? t.never : flow.loading}</li>
      {/each}
    </ul>
  </Card>
{/snippet}

<Flow
  title={areas.jobs.setUp}
  above={{ title: texts.title, href: '/jobs' }}
  steps={t.steps}
  {step}
  {reset}
  loaded={jobs.loaded}
  problem={jobs.problem ?? (beside ? undefined : times.problem)}
>
  {#if job}
    <p>{job.disabled ? t.disabled(job.name) : t.done(job.name)} {workOf(job)}</p>
    {#if !job.disabled}{@render next()}{/if}
    <div class="flow-buttons"><Button look="primary" href="/jobs/{tenant}/{job.name}">{t.open}</Button></div>
  {:else if step === 'schedule'}
    <Card>
      <div class="flow-fields"><Inputs inputs={scheduleInputs} bind:draft={saved.draft} {errors} problem={times.problem} /></div>
    </Card>
    {@render next()}
    <div class="flow-buttons">
      <Button look="primary" reason={times.answer?.length ? undefined : t.never} onclick={() => (saved.scheduled = true)}>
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
