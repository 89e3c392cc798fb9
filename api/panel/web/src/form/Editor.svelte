<script lang="ts" module>
  import type { Snippet } from 'svelte'
  import type { Problem } from '$/api/client'
  import type { Body } from '$/parts/form'
  import type { Kind } from './href'
  import type { Stored } from './schema'
  import type { Overrides } from './tailor'

  /** Fields are named as in JSON, at the top level of the object. */
  export interface FormProps {
    kind: Kind
    object?: Stored // to edit, read once; omitted: create one
    tenant?: string // omitted: the user picks one
    preset?: Body // initial values, read once
    only?: readonly string[] // replaces the schema's common fields
    omit?: readonly string[] // never shown
    overrides?: Overrides
    extra?: Body // values that the page asks for itself
    adjust?: (body: Body) => Body // changes what is sent
    waits?: string // why the form cannot be saved yet
    verb?: string
    cancel?: string
    done: (object: Body, index: number) => void
    children?: Snippet<[Body, Problem | undefined]> // below the common fields
  }
</script>

<script lang="ts">
  import { untrack } from 'svelte'
  import PlannedForm from '$/act/PlannedForm.svelte'
  import type { Act } from '$/act/act.svelte'
  import { plainError } from '$/act/wording'
  import type { Change } from '$/api/client'
  import { kinds } from '$/api/kinds'
  import { follow, keyOf, pathOf } from '$/live/store.svelte'
  import { pastedURL } from '$/pages/alerts/pasted'
  import { createSecret, inputsOf } from '$/pages/secrets/secret'
  import Conflict from '$/parts/Conflict.svelte'
  import FormDialog from '$/parts/FormDialog.svelte'
  import { ownerOf } from '$/parts/form'
  import { isNewer } from '$/parts/merge'
  import { session } from '$/session/session.svelte'
  import form from '$/texts/en/form'
  import t from '$/texts/en/objects'
  import secrets from '$/texts/en/secrets'
  import Fields from './Fields.svelte'
  import HCLView from './HCLView.svelte'
  import { candidates } from './candidates.svelte'
  import { type Draft, type Place, newDraft, resultOf } from './draft'
  import { type Schema, capital, sensitiveIn } from './schema'
  import { labelsIn, requestOf, tailor } from './tailor'

  type Props = FormProps & { schema: Schema }
  let { schema, kind, object, tenant, preset, only, omit = [], overrides, extra, adjust, waits, verb, cancel, done, children: more }: Props =
    $props()

  const all = $derived(schema.fields ?? [])
  const labels = $derived(labelsIn(all))
  const list = follow(untrack(() => kind))
  const tenants = candidates(() => (kinds[kind].tenantScope ? 'tenant' : undefined), () => undefined)

  let base = $state.raw(untrack(() => object)) // its revision guards the change
  let draft = $state.raw(untrack(start))
  let submitted = $state(false)
  let busy = $state(false)
  let secret = $state.raw<{ tenant: string; picked: (name: string) => void }>()

  function start(): Draft {
    if (object) return { ...object, ...preset }
    // A preset may come from a link, so it can only set fields that the user can see.
    const given = Object.entries(preset ?? {}).filter(([name]) => all.some((field) => field.name === name && !field.read_only))
    const home = kinds[kind].tenantScope ? (tenant ?? session.tenant) : undefined
    return newDraft(tailor(kind, all), { name: schema.singleton, tenant: home, ...Object.fromEntries(given) })
  }

  function setDraft(next: Draft): void {
    const own = { ...next }
    for (const name of Object.keys(extra ?? {})) delete own[name]
    draft = own
  }

  const driver = $derived(draft.driver)
  const fields = $derived.by(() => {
    const hidden = [...omit, ...Object.keys(extra ?? {})]
    if (base || schema.singleton) hidden.push('name')
    if (base || tenant || Math.max(tenants().length, session.tenants.length) < 2) hidden.push('tenant')
    const tailored = tailor(kind, all, base, driver).map((field) => ({ ...field, ...overrides?.[field.name] }))
    const shown = tailored.filter((field) => !hidden.includes(field.name))
    if (!only) return shown
    const first = only.flatMap((name) => shown.filter((field) => field.name === name))
    const common = first.flatMap((field) => [field, ...shown.filter((other) => other.one_of && other.one_of === field.one_of)])
    return [...new Set([...common, ...shown])].map((field) => ({ ...field, common: common.includes(field) }))
  })

  const values = $derived<Draft>({ ...draft, ...extra })
  const { body: entered, errors, missing, paths, unchosen } = $derived(resultOf(fields, values))
  const pasted = $derived(kind === 'receiver' ? pastedURL(entered, base) : undefined)
  const body = $derived(pasted?.body ?? requestOf(kind, adjust?.(entered) ?? entered))
  const readable = $derived(!Object.keys(errors).length)

  const current = $derived<Stored | undefined>(base && list.get(keyOf(kind, base)))
  const outdated = $derived(!busy && isNewer(current, base))
  const gone = $derived(base && list.loaded && !list.problem && !current)
  const blocked = $derived(gone ? t.gone : outdated ? form.conflict.waits : waits)
  const ready = $derived(readable && !blocked && (!!base || submitted || !missing.length))

  const change = $derived.by((): Change => {
    const shared = { body, query: body.tenant ? { tenant: String(body.tenant) } : undefined, hidden: sensitiveIn(all) }
    if (!base) return { ...shared, method: 'POST', path: pathOf(kind) }
    return { ...shared, method: 'PUT', path: `${pathOf(kind)}/${base.name}`, ifMatch: `"${base.modified}"` }
  })

  // An empty required field does not stop the request: the server decides what is valid.
  function validate(): boolean {
    submitted = true
    return readable && !blocked
  }

  function placeOf(problem: Problem | undefined): Place {
    const placed = { ...errors }
    for (const path of problem && submitted ? missing : []) placed[path] = t.required
    for (const [name, message] of Object.entries(problem?.fields ?? {})) {
      const path = unchosen[name] ?? ownerOf(name, paths)
      if (path) placed[path] ??= unchosen[name] || missing.includes(path) ? t.required : capital(plainError(message, labels))
    }
    const newSecret: Place['newSecret'] = (tenant, picked) => (secret = { tenant, picked })
    return { kind, path: '', tenant: undefined, editing: !!base, reveal: !!preset && !only, errors: placed, newSecret }
  }

  function rebase(merged: Body): void {
    draft = merged
    base = current
  }

  function storeSecret(input: Body): Act {
    const picked = secret?.picked
    return { ...createSecret(input), then: () => picked?.(String(input.name)) }
  }
</script>

<PlannedForm
  {change}
  {ready}
  {validate}
  {cancel}
  planner={pasted?.plan}
  prepare={pasted?.prepare}
  unprepare={pasted?.undo}
  bind:busy
  waits={blocked}
  fields={[...paths, ...Object.keys(unchosen)]}
  command={['apply', '-f', `${body.name ?? kind}.hcl`]}
  verb={verb ?? (base || schema.singleton ? form.save : form.create)}
  done={(index, answer) => done(answer as Body, index)}
>
  {#snippet children(problem)}
    {#if base && current && outdated}<Conflict {base} mine={entered} theirs={current} {rebase} />{/if}
    <Fields {fields} draft={values} place={placeOf(problem)} set={setDraft} summary={only ? undefined : schema.summary}>
      {@render more?.(body, problem)}
    </Fields>
  {/snippet}
  {#snippet side()}<HCLView {schema} object={readable ? body : undefined} />{/snippet}
</PlannedForm>

{#if secret}
  {const inputs = $derived(inputsOf([secret.tenant], secret.tenant))}
  <FormDialog title={secrets.create} {inputs} make={storeSecret} close={() => (secret = undefined)} />
{/if}
