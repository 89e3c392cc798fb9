<script lang="ts">
  import Same from '$/act/Same.svelte'
  import { type Change, type Objects, type Problem, problemOf, send } from '$/api/client'
  import { candidates } from '$/form/candidates.svelte'
  import { capital } from '$/form/schema'
  import Button from '$/parts/Button.svelte'
  import Dialog from '$/parts/Dialog.svelte'
  import Field from '$/parts/Field.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import { wordsOf } from '$/parts/fields'
  import { route } from '$/route.svelte'
  import parts from '$/texts/en/parts'
  import texts from '$/texts/en/runbooks'
  import StepList from './StepList.svelte'

  let { name, close }: { name: string; close: () => void } = $props()

  type Detail = Objects['ProposalDetail']

  const t = texts.run
  const kinds = ['alert', 'vm', 'node', 'pool', 'job']

  let kind = $state('alert')
  let key = $state('')
  let preview = $state.raw<Detail>()
  let problem = $state.raw<Problem>()
  let busy = $state(false)

  const objects = candidates(
    () => kind,
    () => undefined,
  )
  const options = $derived.by(() => {
    if (kind !== 'alert') {
      const keys = objects().map((object) => (object.tenant ? `${object.tenant}/${object.name}` : object.name))
      return keys.sort().map((key) => ({ key, label: key }))
    }
    const firing = (objects() as Objects['Alert'][]).filter((alert) => alert.state === 'firing' && alert.object)
    return firing.map((alert) => ({ key: alert.name, label: `${alert.rule}: ${alert.kind} ${alert.object}` }))
  })
  const target = $derived.by(() => {
    const [name, tenant] = key.split('/').reverse()
    return { kind, tenant, name }
  })
  const command = $derived(['runbook', 'run', name, `${kind}/${target.name}`, ...(target.tenant ? ['--tenant', target.tenant] : [])])
  const request = (verb: string): Change => ({ method: 'POST', path: `/v1/runbooks/${name}/${verb}`, body: target })

  $effect(() => {
    preview = undefined
    problem = undefined
    if (!key) return
    let current = true
    send<Detail>(request('preview')).then(
      ({ answer }) => current && (preview = answer),
      (cause) => current && (problem = problemOf(cause)),
    )
    return () => (current = false)
  })

  // A retry is safe: the server returns the proposal that is already pending.
  async function create(): Promise<void> {
    busy = true
    try {
      const { answer } = await send<Detail>(request('run'))
      route.go(`/proposal/${answer.name}`)
    } catch (cause) {
      problem = problemOf(cause)
    }
    busy = false
  }
</script>

<Dialog title={t.title(name)} {close} {busy}>
  <div>
    <p class="soft">{t.about}</p>
    <Field label={t.kind}>
      {#snippet children(attributes)}
        <select {...attributes} bind:value={kind} onchange={() => (key = '')}>
          {#each kinds as one (one)}<option value={one}>{capital(wordsOf(one))}</option>{/each}
        </select>
      {/snippet}
    </Field>
    <Field label={t.target} hint={options.length ? undefined : t.none}>
      {#snippet children(attributes)}
        <select {...attributes} bind:value={key}>
          <option value="">{t.choose}</option>
          {#each options as option (option.key)}<option value={option.key}>{option.label}</option>{/each}
        </select>
      {/snippet}
    </Field>
    {#if problem}
      <ProblemView {problem} />
    {:else if preview}
      <StepList proposal={preview} plans={preview.plans} />
      <Same {command} change={request('run')} />
    {:else if key}
      <p class="soft" role="status">{parts.act.planning}…</p>
    {/if}
  </div>
  {#snippet footer()}
    <Button {busy} onclick={close}>{parts.cancel}</Button>
    <Button look="primary" busy={busy || !preview} onclick={create}>{t.create}</Button>
  {/snippet}
</Dialog>

<style>
  div {
    display: flex;
    flex-direction: column;
    gap: var(--space-4);
  }
</style>
