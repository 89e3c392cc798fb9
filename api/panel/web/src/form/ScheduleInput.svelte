<script lang="ts">
  import texts from '$/texts/en/inputs'
  import SchedulePicker from './SchedulePicker.svelte'
  import { type Draft, type Place, isSet, withValue } from './draft'
  import type { Schedule } from './schedule'
  import { scheduleFields } from './tailor'
  import { Typed } from './value'

  // The schedule picker for the fields of an object or a block.
  let { draft, place, set }: { draft: Draft; place: Place; set: (draft: Draft) => void } = $props()

  const t = texts.schedule
  const unreadable = new Typed('?') // keeps the form from being saved
  const isJob = $derived(place.kind === 'job')
  const value = $derived(draft.every_ns === unreadable ? { incomplete: true } : (draft as Schedule))
  const error = $derived(scheduleFields.map((name) => place.errors[place.path ? `${place.path}.${name}` : name]).find(Boolean))
  const hours = $derived(draft.window instanceof Typed ? draft.window.text : String(draft.window ?? ''))
  const note = $derived(hours ? t.window(hours) : isSet(draft.spread_ns) ? t.spread : undefined)

  function setSchedule(schedule: Schedule): void {
    if (schedule.incomplete) set(withValue(draft, 'every_ns', unreadable))
    else set(scheduleFields.reduce((next, name) => withValue(next, name, schedule[name]), draft))
  }
</script>

<SchedulePicker
  {value}
  {error}
  {note}
  set={setSchedule}
  none={isJob ? t.onRequest : undefined}
  once={isJob}
  zoned={place.kind === 'backup_policy'}
/>
