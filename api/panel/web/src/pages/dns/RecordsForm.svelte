<script lang="ts">
  import { untrack } from 'svelte'
  import PlannedForm from '$/act/PlannedForm.svelte'
  import { toast } from '$/act/act.svelte'
  import type { Objects, Problem } from '$/api/client'
  import Fields from '$/form/Fields.svelte'
  import { type Draft, type Place, resultOf } from '$/form/draft'
  import { type Field, type Schema, capital } from '$/form/schema'
  import { follow } from '$/live/store.svelte'
  import { route } from '$/route.svelte'
  import form from '$/texts/en/form'
  import texts from '$/texts/en/inputs'
  import { operationsOf, withNames } from './records'
  import type { Zone } from './zone'

  type DNSRecord = Objects['DNSRecord']

  // All records of a zone as a table, saved as one change.
  let { zone, records, schema }: { zone: Zone; records: DNSRecord[]; schema: Schema } = $props()

  const t = texts.records
  const all = follow('dns_record')
  const stored = untrack(() => records)
  const back = $derived(`/dns/${zone.tenant}/${zone.name}/records`)
  const fields = $derived.by((): Field[] => {
    const own = (schema.fields ?? []).filter(({ name }) => !['name', 'tenant', 'zone'].includes(name))
    const columns = own.map((field) => ({ ...field, common: field.required, initial: field.name === 'type' ? 'A' : undefined }))
    return [{ name: 'records', type: 'block', list: true, common: true, fields: columns }]
  })

  let draft = $state.raw<Draft>({ records: stored })
  const { body, errors, missing } = $derived(resultOf(fields, draft))
  const edited = $derived.by(() => {
    const rows = ((body.records ?? []) as DNSRecord[]).map((row) => ({ ...row, tenant: zone.tenant, zone: zone.name }))
    // Untracked, so that the request stays the same when its own records appear.
    const taken = untrack(() => [...stored, ...all.items.filter(({ tenant }) => tenant === zone.tenant)])
    return withNames(rows, taken.map(({ name }) => name))
  })
  const operations = $derived(operationsOf(stored, edited))
  const waits = $derived.by(() => {
    if (missing.length) return t.incomplete
    return operations.length ? Object.values(errors)[0] : t.unchanged
  })

  function placeOf(problem: Problem | undefined): Place {
    const row = edited.findIndex(({ tenant, name }) => problem?.body.key === `${tenant}/${name}`)
    const refused = problem && row >= 0 ? { [`records[${row}]`]: capital(problem.body.message) } : {}
    const place = { kind: 'dns_record', path: '', tenant: zone.tenant, editing: false, reveal: false }
    return { ...place, errors: { ...refused, ...errors } }
  }

  function done(): void {
    toast(form.saved(zone.name))
    route.go(back)
  }
</script>

<PlannedForm
  change={{ method: 'POST', path: '/v1/apply', body: { operations } }}
  ready={!waits}
  {waits}
  fields={[]}
  verb={form.save}
  cancel={back}
  {done}
>
  {#snippet children(problem)}<Fields {fields} {draft} place={placeOf(problem)} set={(next) => (draft = next)} />{/snippet}
</PlannedForm>
