<script lang="ts">
  import type { Snippet } from 'svelte'
  import { type Change, type Problem, problemOf, send } from '$/api/client'
  import { live } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import t from '$/texts/en/form'
  import parts from '$/texts/en/parts'
  import PlanView from './PlanView.svelte'
  import Same from './Same.svelte'
  import type { Plan } from './act.svelte'

  interface Props {
    title: string
    above: { title: string; href: string }
    change: Change // what is typed, as the API takes it
    ready: boolean // it can be planned
    waits?: string // what is missing
    fields: readonly string[] // of the API, which say beside themselves what is wrong with them
    verb: string
    command?: readonly string[] // that does the same, without "debvisor"
    done: (index: number) => void // once it is carried out
    children: Snippet<[Problem | undefined]> // the fields
    side?: Snippet // below the plan
  }
  // A form that is a page: what would happen stands beside it while one types.
  let { title, above, change, ready, waits, fields, verb, command, done, children, side }: Props = $props()

  const pause = 250 // ms without a change, after which it is planned
  let plan = $state.raw<Plan | undefined>()
  let problem = $state.raw<Problem | undefined>()
  let busy = $state(false)

  const elsewhere = $derived(problem && !fields.some((field) => Object.keys(problem?.fields ?? {}).some((name) => name === field || name.startsWith(`${field}[`))))

  const away = $derived(live.link === 'offline') // it is planned once the node is back
  $effect(() => {
    const wanted = change
    if (busy || away) return
    if (!ready) {
      ;[plan, problem] = [undefined, undefined]
      return
    }
    let current = true
    const timer = setTimeout(() => {
      send<Plan>(wanted, { plan: true }).then(
        ({ answer }) => current && ([plan, problem] = [answer, undefined]),
        (cause) => current && ([plan, problem] = [undefined, problemOf(cause)]),
      )
    }, pause)
    return () => {
      current = false
      clearTimeout(timer)
    }
  })

  let tried = { text: '', key: '' } // what is sent again as it was happens once

  async function submit(event: SubmitEvent): Promise<void> {
    event.preventDefault()
    if (!ready || busy) return
    busy = true
    const text = JSON.stringify(change)
    if (tried.text !== text) tried = { text, key: crypto.randomUUID() }
    try {
      done((await send(change, { key: tried.key })).index)
    } catch (cause) {
      problem = problemOf(cause)
      busy = false
    }
  }
</script>

<Page {title} {above}>
  <div class="sides">
    <form data-draft onsubmit={submit}>
      {@render children(problem)}
      <div class="buttons">
        <Button type="submit" look="primary" {busy} reason={waits}>{verb}</Button>
        <Button href={above.href}>{parts.cancel}</Button>
      </div>
    </form>

    <aside aria-label={parts.act.plan}>
      {#if problem && elsewhere}<ProblemView {problem} />{/if}
      {#if plan}<Card><PlanView plans={[plan]} /></Card>{:else if !ready}<Card><p class="soft">{waits ?? t.first}</p></Card>{/if}
      {@render side?.()}
      {#if ready}<Card><Same {command} {change} /></Card>{/if}
    </aside>
  </div>
</Page>

<style>
  .sides {
    display: grid;
    grid-template-columns: minmax(0, 1fr) min(440px, 42%);
    align-items: start;
    gap: var(--space-4);
  }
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
  .buttons {
    position: sticky;
    bottom: 0;
    display: flex;
    gap: var(--space-2);
    padding: var(--space-2) 0;
    background: var(--page);
  }
  form :global(:is(input, select, textarea, summary)) {
    scroll-margin-block: var(--top) calc(2 * var(--control)); /* a focused field is not covered by the header or the buttons */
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
