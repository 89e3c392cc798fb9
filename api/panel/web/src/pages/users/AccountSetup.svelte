<script lang="ts">
  import { api, credentials, data, send } from '$/api/client'
  import Existing from '$/flow/Existing.svelte'
  import Flow from '$/flow/Flow.svelte'
  import { Work, remember } from '$/flow/flow.svelte'
  import SchemaForm from '$/form/SchemaForm.svelte'
  import { follow } from '$/live/store.svelte'
  import { random } from '$/pages/secrets/value'
  import Button from '$/parts/Button.svelte'
  import Field from '$/parts/Field.svelte'
  import areas from '$/texts/en/areas'
  import texts from '$/texts/en/setup'

  const t = texts.account
  const { saved, reset } = remember('account', '', { user: '' })
  const users = follow('user')
  const work = new Work()
  const user = $derived(users.get(saved.user))
  let password = $state('')
  let repeated = $state('')
  let differs = $state(false)

  /** A password that an administrator sets must be changed at the first sign-in. So that one is random, and is replaced at once. */
  async function signIn(name: string): Promise<void> {
    const path = `/v1/users/${name}/password`
    await send({ method: 'POST', path, body: { password } }, { plan: true })
    const current = random()
    await send({ method: 'POST', path, body: { password: current } })
    await api.POST('/v1/sessions', { body: { user: name, password: current, cookie: true } })
    credentials.csrf = (await data(api.GET('/v1/session'))).csrf ?? ''
    await api.POST('/v1/password', { body: { current, password } })
  }

  async function submit(event: SubmitEvent): Promise<void> {
    event.preventDefault()
    differs = password !== repeated
    if (differs) return
    await work.run(() => signIn(saved.user))
    if (work.problem) return
    reset()
    location.assign('/') // nothing that the API key has read stays
  }
</script>

<Flow
  title={t.title}
  above={{ title: areas.users.title, href: '/users' }}
  steps={t.steps}
  step={user ? 'password' : 'user'}
  {reset}
  loaded={users.loaded}
  problem={users.problem ?? (work.problem?.fields.password ? undefined : work.problem)}
>
  {#if user}
    <p>{t.aboutPassword(user.name)}</p>
    <form class="flow-fields" onsubmit={submit}>
      <input hidden autocomplete="username" value={user.name} />
      <Field label={t.password} hint={t.passwordHint} field="password" problem={work.problem}>
        {#snippet children(attributes)}
          <input {...attributes} type="password" required autocomplete="new-password" bind:value={password} />
        {/snippet}
      </Field>
      <Field label={t.repeat} error={differs ? t.differs : undefined}>
        {#snippet children(attributes)}
          <input {...attributes} type="password" required autocomplete="new-password" bind:value={repeated} />
        {/snippet}
      </Field>
      <div class="flow-buttons"><Button type="submit" look="primary" busy={work.busy}>{t.signIn}</Button></div>
    </form>
  {:else}
    <p>{t.about}</p>
    <Existing label={t.existing} objects={users.items.filter((one) => !one.service && !one.provider)} choose={(name) => (saved.user = name)} />
    <SchemaForm kind="user" preset={{ roles: ['admin'] }} only={['name', 'full_name']} verb={t.create} done={({ name }) => (saved.user = String(name))} />
  {/if}
</Flow>
