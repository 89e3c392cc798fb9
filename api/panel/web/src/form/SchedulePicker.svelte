<script lang="ts">
  import { untrack } from 'svelte'
  import { api, data } from '$/api/client'
  import { preview } from '$/flow/flow.svelte'
  import Inputs from '$/parts/Inputs.svelte'
  import { refusal } from '$/session/can.svelte'
  import { session } from '$/session/session.svelte'
  import t from '$/texts/en/inputs'
  import NextRuns from './NextRuns.svelte'
  import { type Schedule, type ScheduleOptions, draftOfSchedule, scheduleIn, scheduleInputs } from './schedule'

  interface Props extends ScheduleOptions {
    value: Schedule
    set: (value: Schedule) => void // called only after an edit, so that an untouched schedule keeps its spelling
    error?: string // of the server
    note?: string // on the next runs
    runs?: boolean // whether the schedule is known to have a future run
  }
  let { value, set, error, note, runs = $bindable(), none, once, zoned }: Props = $props()

  const identity = (one: Schedule): string => JSON.stringify(one.incomplete || [one.cron, one.every_ns, one.at, one.time_zone])
  const inputs = $derived(scheduleInputs({ none, once, zoned }))
  let draft = $state(untrack(() => draftOfSchedule(value, { zoned })))
  const { schedule, errors } = $derived(scheduleIn(inputs, draft))
  let known = untrack(() => ({ draft: JSON.stringify(draft), value: identity(value) }))

  // An edit goes to the form. A value that changes otherwise, as in a merge, replaces the draft.
  $effect(() => {
    const given = identity(value)
    if (JSON.stringify(draft) !== known.draft) {
      known = { draft: JSON.stringify(draft), value: identity(schedule) }
      untrack(() => set(schedule))
    } else if (given !== known.value) {
      draft = draftOfSchedule(value, { zoned })
      known = { draft: JSON.stringify(draft), value: given }
    }
  })

  const previewed = $derived(!!draft.repeat && !refusal('read', 'job', session.tenant))
  const times = preview(
    () => (previewed && !schedule.incomplete ? { tenant: session.tenant, ...schedule } : undefined),
    async (query) => (await data(api.GET('/v1/job_slots', { params: { query } }))) ?? [],
  )
  const marked = $derived(schedule.incomplete || Object.keys(times.problem?.fields ?? {}).length > 0)
  const message = $derived(marked ? undefined : (error ?? times.problem?.message))

  $effect(() => {
    runs = !!times.answer?.length
  })
</script>

<fieldset aria-label={t.schedule.title}>
  <div><Inputs {inputs} bind:draft {errors} problem={times.problem} /></div>
  {#if message}<p role="alert">{message}</p>{/if}
  {#if previewed}<NextRuns times={times.answer} {note} />{/if}
</fieldset>

<style>
  fieldset {
    display: grid;
    gap: var(--space-2);
    min-width: 0;
    margin: 0;
    padding: 0;
    border: 0;
  }
  div {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 150px), 1fr));
    gap: var(--space-3) var(--space-4);
  }
  p {
    color: var(--bad);
    font-size: var(--type-small);
  }
</style>
