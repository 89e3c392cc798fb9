<script lang="ts">
  import type { Problem } from '$/api/client'
  import SchedulePicker from '$/form/SchedulePicker.svelte'
  import type { Schedule } from '$/form/schedule'
  import Inputs from '$/parts/Inputs.svelte'
  import { type Draft, type Input, draftOf, parseSpan, spanOf } from '$/parts/form'
  import t from '$/texts/en/inputs'

  interface Props {
    inputs: Input[]
    draft: Draft
    errors: Record<string, string>
    problem: Problem | undefined
  }
  // The section of a VM form for scheduled snapshots.
  let { inputs, draft = $bindable(), errors, problem }: Props = $props()

  const cron = 'snapshots.cron'
  const every = 'snapshots.every_ns'
  const zone = 'snapshots.time_zone'
  const picked = [cron, every, zone]
  const unreadable = '?' // keeps the form from being saved

  const value = $derived.by((): Schedule => {
    const seconds = parseSpan(String(draft[every]))
    const textOf = (field: string): string | undefined => String(draft[field]) || undefined
    return { cron: textOf(cron), every_ns: seconds && seconds * 1e9, time_zone: textOf(zone), incomplete: draft[every] === unreadable }
  })
  const scheduled = $derived(!!(draft[cron] || draft[every]))

  function set(schedule: Schedule): void {
    draft[cron] = schedule.cron ?? ''
    draft[zone] = schedule.time_zone ?? ''
    draft[every] = schedule.every_ns ? spanOf(schedule.every_ns / 1e9) : ''
    if (schedule.incomplete) draft[every] = unreadable
    if (!scheduled) Object.assign(draft, draftOf(inputs))
  }
</script>

<SchedulePicker {value} {set} none={t.schedule.off} error={picked.map((field) => problem?.fields[field]).find(Boolean)} />
{#if scheduled}
  <div class="fields"><Inputs inputs={inputs.filter(({ field }) => !picked.includes(field))} bind:draft {errors} {problem} /></div>
{/if}
