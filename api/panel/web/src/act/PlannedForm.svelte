<script lang="ts">
  import { type Snippet, tick, untrack } from 'svelte'
  import { type Change, type Problem, problemOf, send } from '$/api/client'
  import { live } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Details from '$/parts/Details.svelte'
  import Icon from '$/parts/Icon.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import { onlyUnfilled, ownerOf } from '$/parts/form'
  import t from '$/texts/en/form'
  import parts from '$/texts/en/parts'
  import plans from '$/texts/en/plans'
  import PlanView from './PlanView.svelte'
  import Same from './Same.svelte'
  import Sentence, { type Fixes } from './Sentence.svelte'
  import type { Plan } from './act.svelte'
  import { linkOf } from './links'
  import { warningsIn } from './plan'

  interface Props {
    title?: string // omitted: the form is part of another page
    above?: { title: string; href: string }
    cancel?: string // target of the Cancel button; default: above
    change: Change // what is typed, as the API takes it
    ready: boolean // it can be planned
    validate?: () => boolean // runs on submit, and decides instead of ready and the browser's own checks
    busy?: boolean // the change is being sent
    waits?: string // what is missing
    fields: readonly string[] // of the API, which say beside themselves what is wrong with them
    verb: string
    command?: readonly string[] // that does the same, without "debvisor"
    done: (index: number, answer: unknown) => void // once it is carried out
    children: Snippet<[Problem | undefined]> // the fields
    side?: Snippet // below the plan
    actions?: Snippet // beside the title
    warnings?: string[] // beside those of the plan
    fixes?: Fixes
    planner?: (change: Change) => Promise<Plan> // for a change that depends on what prepare stores
    prepare?: (change: Change) => Promise<Change> // runs on submit, e.g. to store a secret that the change then refers to
    unprepare?: () => Promise<void> // runs if the prepared change is refused
  }
  // A form that is a page: what would happen stands beside it while one types.
  let {
    title, above, cancel, change, ready, validate, busy = $bindable(false), waits, fields, verb, command, done, children, side, actions,
    warnings: own = [], fixes, planner, prepare, unprepare,
  }: Props = $props()

  const pause = 250 // ms without a change, after which it is planned
  let plan = $state.raw<Plan | undefined>()
  let planProblem = $state.raw<Problem | undefined>()
  let plannedBody = $state.raw<unknown>() // that planProblem is about
  let failure = $state.raw<{ text: string; problem: Problem }>() // of the last submit; shown until the form changes

  const text = $derived(JSON.stringify(change))
  let touched = $state(false)
  let submitted = $state(false)
  // In a new object, a field that the user has yet to reach is no error.
  const placed = $derived(Object.keys(planProblem?.fields ?? {}).every((name) => ownerOf(name, fields)))
  const unfilled = $derived(!submitted && !change.ifMatch && placed && !!planProblem && onlyUnfilled(planProblem, plannedBody))
  const problem = $derived(failure?.text === text ? failure.problem : unfilled ? undefined : planProblem)
  const back = $derived(cancel ?? above?.href)
  const named = $derived(Object.keys(problem?.fields ?? {}))
  const elsewhere = $derived(!touched || !named.length || named.some((name) => !ownerOf(name, fields)))

  const warnings = $derived([...warningsIn(plan && [plan]), ...own.map((text) => ({ text }))])
  let dismissed = $state.raw<string[]>([]) // a new warning unfolds them again
  const folded = $derived(warnings.every(({ text }) => dismissed.includes(text)))
  let barHeight = $state(0)

  const away = $derived(live.link === 'offline') // it is planned once the node is back
  $effect(() => {
    const wanted = change
    void live.returns // a plan that failed for lack of a leader works now
    if (busy || away) return
    if (!ready) {
      plan = undefined
      planProblem = undefined
      return
    }
    let current = true
    const timer = setTimeout(() => {
      const planned = planner?.(wanted) ?? send<Plan>(wanted, { plan: true }).then(({ answer }) => answer)
      planned.then(
        (answer) => current && ([plan, planProblem] = [answer, undefined]),
        (cause) => {
          if (!current) return
          plan = undefined
          planProblem = problemOf(cause)
          plannedBody = wanted.body
        },
      )
    }, pause)
    return () => {
      current = false
      clearTimeout(timer)
    }
  })

  $effect(() => {
    void live.returns
    if (untrack(() => ['unavailable', 'no_leader'].includes(failure?.problem.code ?? ''))) failure = undefined
  })

  let tried = { text: '', key: '' } // what is sent again as it was happens once

  let root = $state<HTMLElement>()

  /** save submits the form as its button does. */
  export function save(): void {
    root?.querySelector('form')?.requestSubmit()
  }

  // A new warning must not cover the field that caused it.
  $effect(() => {
    if (barHeight) root?.querySelector(':is(input, select, textarea):focus')?.scrollIntoView({ block: 'nearest' })
  })

  async function showError(): Promise<void> {
    await tick()
    const field = root?.querySelector<HTMLElement>('[aria-invalid="true"]')
    if (field) field.focus()
    else root?.querySelector('[role="alert"]')?.scrollIntoView({ block: 'center' })
  }

  let deletion = $state({ text: '', volumes: [] as string[], accepted: false })

  /** mayProceed asks before an edit deletes volumes. It plans again, because the plan on the screen may be older than the form. */
  async function mayProceed(wanted: Change, wantedText: string): Promise<boolean> {
    if (wanted.method !== 'PUT' || !wanted.path.startsWith('/v1/vms/')) return true
    if (deletion.text !== wantedText) {
      const { answer } = await send<Plan>(wanted, { plan: true })
      const deleted = (answer.changes ?? []).filter(({ kind, after }) => kind === 'volume' && !after)
      deletion = { text: wantedText, volumes: deleted.map(({ key }) => key), accepted: !deleted.length }
    }
    return deletion.accepted
  }

  async function submit(event: SubmitEvent): Promise<void> {
    event.preventDefault()
    if (busy) return
    touched = true
    submitted = true
    if (!(validate?.() ?? ready)) return showError()
    busy = true
    if (tried.text !== text) tried = { text, key: crypto.randomUUID() }
    let undo: typeof unprepare
    try {
      const wanted = change
      if (!(await mayProceed(wanted, text))) {
        busy = false
        return await showError()
      }
      const own = unprepare // the form stays editable
      const prepared = (await prepare?.(wanted)) ?? wanted
      undo = own
      const { index, answer } = await send(prepared, { key: tried.key })
      done(index, answer)
    } catch (cause) {
      failure = { text: tried.text, problem: problemOf(cause) }
      if (failure.problem.code !== 'unknown') {
        tried = { text: '', key: '' } // the same key would get the same refusal
        await undo?.()
      }
      busy = false
      await showError()
    }
  }
</script>

{#snippet sides()}
  <div class="sides" bind:this={root}>
    <form data-draft novalidate={!!validate} onsubmit={submit} oninput={() => (touched = true)} style:--bar="{barHeight}px">
      {@render children(touched ? problem : undefined)}
      {#if deletion.text === text && deletion.volumes.length}
        <Card>
          <p role="alert">{t.deletes(deletion.volumes.join(', '))}</p>
          <label><input type="checkbox" bind:checked={deletion.accepted} /> {t.acceptDeletion}</label>
        </Card>
      {/if}
      <div class="bar" bind:clientHeight={barHeight}>
        {#if warnings.length && !folded}
          <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
          <div class="scroll" tabindex="0"><Warnings {warnings} {fixes} planned /></div>
        {/if}
        <div class="buttons">
          <Button type="submit" look="primary" {busy} reason={waits}>{verb}</Button>
          {#if back}<Button href={back}>{parts.cancel}</Button>{/if}
          <span aria-live="polite">
            {#if warnings.length}
              <button type="button" aria-expanded={!folded} onclick={() => (dismissed = folded ? [] : warnings.map(({ text }) => text))}>
                <Icon name="warn" />{plans.warnings(warnings.length)}<Icon name={folded ? 'up' : 'down'} />
              </button>
            {/if}
          </span>
        </div>
      </div>
    </form>

    <aside aria-label={parts.act.plan}>
      {#if problem && elsewhere}
        <ProblemView {problem} foreseen={!touched} />
      {:else if problem}
        <Card>
          <p class="soft">{t.marked}</p>
          <p class="soft"><Sentence text={problem.body.next ? t.next(problem.body.next) : ''} link={linkOf(problem.body)} /></p>
          <Details text={problem.original} requestID={problem.body.request_id} />
        </Card>
      {/if}
      {#if plan}
        <Card><div class="plan"><PlanView plans={[plan]} warned /></div></Card>
      {:else if !ready || unfilled}
        <Card><p class="soft">{waits ?? t.first}</p></Card>
      {/if}
      {@render side?.()}
      {#if ready}<Card><Same {command} {change} /></Card>{/if}
    </aside>
  </div>
{/snippet}

{#if title}<Page {title} {above} {actions}>{@render sides()}</Page>{:else}{@render sides()}{/if}

<style>
  .sides {
    display: grid;
    grid-template-columns: minmax(0, 1fr) min(440px, 38%);
    align-items: start;
    gap: var(--space-4);
  }
  .plan,
  form,
  aside {
    display: grid;
    gap: var(--space-4);
    min-width: 0;
  }
  form :global(.fields) {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 210px), 1fr));
    align-items: start;
    gap: var(--space-4);
  }
  .scroll {
    max-height: 32dvh;
    overflow-y: auto;
  }
  .buttons,
  button {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--space-2);
  }
  button {
    min-height: var(--control);
    border: 0;
    background: none;
    color: var(--warn);
    font-weight: 500;
    cursor: pointer;
  }
  .bar {
    position: sticky;
    bottom: 0;
    display: grid;
    gap: var(--space-2);
    padding: var(--space-2) 0;
    background: var(--page);
  }
  form :global(:is(input, select, textarea, summary, button:not(.bar *))) {
    scroll-margin-block: var(--top) calc(var(--bar) + var(--space-4)); /* the header and the buttons do not cover a focused field */
  }
  @media (min-width: 1001px) {
    aside {
      position: sticky;
      top: calc(var(--top) + var(--space-4));
    }
  }
  @media (max-width: 1000px) {
    .sides {
      grid-template-columns: minmax(0, 1fr);
    }
  }
</style>
