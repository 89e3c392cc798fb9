<script lang="ts" generics="T extends object">
  import { type Snippet, untrack } from 'svelte'
  import { type Act, act, acting } from '$/act/act.svelte'
  import { type Problem, problemOf, send } from '$/api/client'
  import form from '$/texts/en/form'
  import t from '$/texts/en/parts'
  import Button from './Button.svelte'
  import Conflict from './Conflict.svelte'
  import Dialog from './Dialog.svelte'
  import Inputs from './Inputs.svelte'
  import ProblemView from './ProblemView.svelte'
  import { type Body, type Input, bodyOf, draftOf } from './form'
  import { isNewer } from './merge'

  interface Props {
    title: string
    about?: string
    inputs: Input[]
    groups?: Record<string, string> // headings, by the field that they stand above
    from?: T // what is edited
    make: (body: Body, was?: T) => Act // what is done once it is filled in, and what was edited then; its plan is shown first. It may throw
    close: () => void
    wide?: boolean
    more?: Snippet<[Problem | undefined]> // below the inputs
  }
  let { title, about, inputs, groups, from, make, close, wide, more }: Props = $props()

  const id = $props.id()
  // Taken as it is when the form opens: its revision guards what others change meanwhile.
  let was = $state.raw(untrack(() => from))
  let draft = $state(untrack(() => draftOf(inputs, was)))
  let errors = $state.raw<Record<string, string>>({})
  let problem = $state.raw<Problem | undefined>()
  let busy = $state(false)

  const placed = $derived(problem && inputs.some(({ field }) => Object.keys(problem!.fields).some((name) => name === field || name.startsWith(`${field}[`))))

  const outdated = $derived(isNewer(from, was))

  function rebase(merged: Body): void {
    const unreadable = Object.keys(bodyOf(inputs, $state.snapshot(draft), was).errors)
    draft = { ...draftOf(inputs, merged), ...Object.fromEntries(unreadable.map((field) => [field, draft[field] ?? ''])) }
    was = from
    problem = undefined
  }

  async function submit(event: SubmitEvent): Promise<void> {
    event.preventDefault()
    const made = bodyOf(inputs, $state.snapshot(draft), was)
    errors = made.errors
    problem = undefined
    if (Object.keys(errors).length) return
    busy = true
    try {
      const what = make(made.body, was)
// What the API would refuse is said here, beside the field.
      for (const step of what.steps) await send(typeof step.change === 'function' ? step.change({}) : step.change, { plan: true })
      act({
        ...what,
        then: (...answered) => {
          close()
          what.then?.(...answered)
        },
      })
    } catch (cause) {
      problem = problemOf(cause)
    } finally {
      busy = false
    }
  }
</script>

<Dialog {title} {close} {wide} firm>
  <form id="{id}-form" class={{ wide }} onsubmit={submit}>
    {#if about}<p class="soft">{about}</p>{/if}
    {#if was && from && outdated && !acting.act}
      <Conflict base={was} mine={bodyOf(inputs, $state.snapshot(draft), was).body} theirs={from} {rebase} />
    {/if}
    <Inputs {inputs} {groups} bind:draft {errors} {problem} edited={!!was} />
    {@render more?.(problem)}
    {#if problem && !placed}<ProblemView {problem} />{/if}
  </form>
  {#snippet footer()}
    <Button onclick={close}>{t.cancel}</Button>
    <Button type="submit" form="{id}-form" look="primary" {busy} reason={outdated ? form.conflict.waits : undefined}>{t.form.plan}</Button>
  {/snippet}
</Dialog>

<style>
  form {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--space-4);
  }
  @media (min-width: 720px) {
    .wide {
      grid-template-columns: repeat(2, minmax(0, 1fr));
    }
    .wide > p,
    .wide > :global(:is(h3, fieldset, .check, .all, .problem, .conflict)) {
      grid-column: 1 / -1;
    }
  }
</style>
