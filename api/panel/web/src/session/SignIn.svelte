<script lang="ts">
  import { type Objects, type Problem, api, data, problemOf } from '$/api/client'
  import Button from '$/parts/Button.svelte'
  import Field from '$/parts/Field.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import t from '$/texts/en/session'
  import { session } from './session.svelte'

  const lastProvider = 'debvisor.ldap'
  const quorumCheckEvery = 5_000 // ms

  let ways = $state.raw<Objects['SignInWays'] | undefined>()
  let withKey = $state(false)
  let wantsCode = $state(false)
  let ldap = $state('')
  let user = $state('')
  let password = $state('')
  let code = $state('')
  let key = $state('')
  let busy = $state(false)
  let problem = $state.raw<Problem | undefined>()

  async function readWays(): Promise<void> {
    const answer = await data(api.GET('/v1/oidc')).catch(() => undefined) // signing in will say what is wrong
    if (!answer) return
    // A local password goes to a directory only if the user has chosen one.
    if (!ways) ldap = answer.ldap?.find((name) => name === localStorage.getItem(lastProvider)) ?? ''
    ways = answer
  }

  void readWays()
  $effect(() => {
    if (!ways?.no_quorum) return
    const timer = setInterval(() => void readWays(), quorumCheckEvery)
    return () => clearInterval(timer)
  })

  function focus(element: HTMLElement): void {
    element.focus()
  }

  function leaveFor(provider: string): void {
    session.away()
    location.assign(`/v1/oidc/${provider}/login`)
  }

  async function submit(event: SubmitEvent): Promise<void> {
    event.preventDefault()
    busy = true
    problem = undefined
    try {
      await (withKey ? session.signInWithKey(key) : session.signIn(user, password, code, ldap))
      if (!withKey && ways?.ldap) localStorage.setItem(lastProvider, ldap)
    } catch (cause) {
      problem = problemOf(cause)
      if (problem.status === 503) void readWays()
      if (problem.body.field === 'code') {
        const asked = wantsCode
        wantsCode = true
        if (!asked) problem = undefined
      }
    } finally {
      busy = false
    }
  }
</script>

{#if session.ended}<p class="soft" role="status">{t.ended}</p>{/if}
{#if ways?.no_quorum}
  <div class="outage" role="status">
    <strong>{t.noQuorum.title}</strong>
    {#if ways.no_state}
      <p>{t.noQuorum.noState} <code>{t.noQuorum.localCommand}</code></p>
    {:else}
      <p>{t.noQuorum.useKey} <code>{t.noQuorum.keyFile}</code></p>
    {/if}
    <p>{t.noQuorum.wayOut}</p>
  </div>
{/if}
{#if problem}<ProblemView {problem} />{/if}
<form onsubmit={submit}>
  {#if withKey}
    <Field label={t.key} hint={t.keyHint}>
      {#snippet children(attributes)}<input {...attributes} {@attach focus} type="password" required autocomplete="off" bind:value={key} />{/snippet}
    </Field>
  {:else}
    {#if ways?.ldap}
      <Field label={t.provider}>
        {#snippet children(attributes)}
          <select {...attributes} bind:value={ldap}>
            <option value="">{t.local}</option>
            {#each ways?.ldap ?? [] as name (name)}<option value={name}>{t.directory(name)}</option>{/each}
          </select>
        {/snippet}
      </Field>
    {/if}
    <Field label={t.user}>
      {#snippet children(attributes)}<input {...attributes} {@attach focus} name="username" required autocomplete="username" autocapitalize="none" spellcheck="false" bind:value={user} />{/snippet}
    </Field>
    <Field label={t.password}>
      {#snippet children(attributes)}<input {...attributes} type="password" name="password" required autocomplete="current-password" bind:value={password} />{/snippet}
    </Field>
    {#if wantsCode}
      <Field label={t.code} hint={t.codeHint}>
        {#snippet children(attributes)}<input {...attributes} {@attach focus} name="code" required autocomplete="one-time-code" spellcheck="false" bind:value={code} />{/snippet}
      </Field>
    {/if}
  {/if}
  <Button type="submit" look="primary" {busy}>{t.signIn}</Button>
</form>
{#each ways?.providers ?? [] as provider (provider)}
  <Button onclick={() => leaveFor(provider)}>{t.with(provider)}</Button>
{/each}
<Button look="quiet" onclick={() => (withKey = !withKey)}>{withKey ? t.usePassword : t.useKey}</Button>

<style>
  .outage {
    display: grid;
    gap: var(--space-2);
    padding: var(--space-3) var(--space-4);
    border-radius: var(--radius);
    background: var(--warn-soft);
  }
</style>
