<script lang="ts">
  import { untrack } from 'svelte'
  import PlannedForm from '$/act/PlannedForm.svelte'
  import { type Plan, toast } from '$/act/act.svelte'
  import { type Change, problemOf, send } from '$/api/client'
  import { requestOf } from '$/form/tailor'
  import { follow } from '$/live/store.svelte'
  import { random } from '$/pages/secrets/value'
  import { usableStorage } from '$/pages/storage/usable.svelte'
  import Card from '$/parts/Card.svelte'
  import Inputs from '$/parts/Inputs.svelte'
  import ShownOnce from '$/parts/ShownOnce.svelte'
  import { draftOf } from '$/parts/form'
  import { route } from '$/route.svelte'
  import areas from '$/texts/en/areas'
  import form from '$/texts/en/form'
  import t from '$/texts/en/tenants'
  import users from '$/texts/en/users'
  import { commandOf, inForm, sectionsOf, setupOf } from './setup'

  const tenants = follow('tenant')
  const usable = usableStorage(() => 'default')
  const sections = $derived(sectionsOf(tenants.items, usable.pools, usable.stores))
  const inputs = $derived(sections.flatMap((section) => section.inputs))
  let draft = $state(untrack(() => draftOf(inputs)))

  const defaultStore = $derived(usable.stores.find((store) => store.default)?.name)
  $effect.pre(() => {
    const store = defaultStore
    if (store) untrack(() => (draft.backup_store ||= store))
  })

  const { setup, errors } = $derived(setupOf(inputs, draft))
  const waits = $derived(Object.values(errors)[0])
  const ready = $derived(usable.loaded && !!setup.tenant.name && !waits && (draft.network !== 'bridge' || !!setup.bridge))
  let account = $state.raw<{ user: string; password: string; next: string }>()

  async function planner(change: Change): Promise<Plan> {
    try {
      return (await send<Plan>(change, { plan: true })).answer
    } catch (cause) {
      throw inForm(problemOf(cause))
    }
  }

  let sent = untrack(() => setup) // the form stays editable during the request, and another user's password must not be reset

  async function prepare(change: Change): Promise<Change> {
    sent = change.body as typeof setup
    return change
  }

  async function done(): Promise<void> {
    const next = `/tenants/${sent.tenant.name}`
    toast(form.created(sent.tenant.name))
    if (!sent.user) return route.go(next)
    const user = String(requestOf('user', { name: sent.user }).name)
    const password = random().toLowerCase()
    try {
      await send({ method: 'POST', path: `/v1/users/${user}/password`, body: { password } })
      account = { user, password, next }
    } catch {
      toast(t.setup.noPassword(user), { bad: true })
      route.go(`/users/${user}`)
    }
  }
</script>

<PlannedForm
  title={areas.tenants.create}
  above={{ title: t.title, href: '/tenants' }}
  change={{ method: 'POST', path: '/v1/tenant-setup', body: setup }}
  fields={inputs.map(({ field }) => field)}
  command={commandOf(setup)}
  verb={t.setup.create}
  {ready}
  {waits}
  {planner}
  {prepare}
  {done}
>
  {#snippet children(problem)}
    {#each sections as { title, inputs } (title)}
      <Card {title}><div class="fields"><Inputs {inputs} bind:draft {errors} {problem} /></div></Card>
    {/each}
  {/snippet}
</PlannedForm>

{#if account}
  {const { user, password, next } = $derived(account)}
  <ShownOnce title={t.setup.password(user)} about={users.passwordAbout} text={password} close={() => route.go(next)} />
{/if}
