<script lang="ts">
  import { type Snippet, onDestroy } from 'svelte'
  import type { Problem } from '$/api/client'
  import Button from '$/parts/Button.svelte'
  import Icon from '$/parts/Icon.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import t from '$/texts/en/flow'

  interface Props {
    title: string
    above: { title: string; href: string }
    steps: Record<string, string> // titles by ID, in order
    step: string // an ID, or "done". Derive it from the cluster's state, so that it is true after a reload.
    loaded?: boolean
    problem?: Problem
    reset?: () => void // forgets the progress; also called when the user leaves a completed flow
    children: Snippet
  }
  let { title, above, steps, step, loaded = true, problem, reset, children }: Props = $props()

  const position = $derived(loaded ? [...Object.keys(steps), 'done'].indexOf(step) : -1)
  let heading = $state<HTMLElement>()
  let previous = -1

  // The button that had the focus disappears with its step.
  $effect(() => {
    if (previous >= 0 && position !== previous) heading?.focus()
    previous = position
  })
  onDestroy(() => {
    if (previous === Object.keys(steps).length) reset?.()
  })
</script>

<Page {title} {above}>
  {#snippet actions()}
    {#if reset && position > 0}<Button icon="restart" onclick={reset}>{t.startOver}</Button>{/if}
  {/snippet}
  <ol aria-label={t.steps}>
    {#each Object.values(steps) as name, i (name)}
      <li class:complete={i < position} aria-current={i === position ? 'step' : undefined}>
        <span class="mark" aria-hidden="true">{#if i < position}<Icon name="check" size={14} />{:else}{i + 1}{/if}</span>
        {name}
        {#if i < position}<span class="unseen">{t.completed}</span>{/if}
      </li>
    {/each}
  </ol>
  <div class="step">
    <h2 tabindex="-1" bind:this={heading}>{loaded ? (steps[step] ?? t.done) : t.loading}</h2>
    {#if problem}<ProblemView {problem} />{/if}
    {#if loaded}{@render children()}{/if}
  </div>
</Page>

<style>
  ol {
    display: flex;
    flex-wrap: wrap;
    gap: var(--space-2) var(--space-5);
    padding-bottom: var(--space-4);
    border-bottom: 1px solid var(--line);
  }
  li {
    display: flex;
    align-items: center;
    gap: var(--space-2);
    color: var(--text-soft);
  }
  .mark {
    display: grid;
    place-content: center;
    width: 24px;
    height: 24px;
    border: 1px solid var(--line-strong);
    border-radius: 50%;
    font-size: var(--type-small);
  }
  [aria-current] {
    color: var(--text);
    font-weight: 600;
  }
  [aria-current] .mark {
    border-color: var(--accent);
    background: var(--accent);
    color: var(--on-accent);
  }
  .complete .mark {
    border-color: var(--good);
    background: var(--good-soft);
    color: var(--good);
  }
  h2:focus {
    outline: none;
  }
  .step {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--space-4);
    overflow-wrap: break-word;
  }
  .step > :global(p) {
    max-width: 80ch;
  }
  .step :global(.flow-fields) {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(min(100%, 280px), 1fr));
    align-items: start;
    gap: var(--space-4);
  }
  .step :global(.flow-buttons) {
    display: flex;
    flex-wrap: wrap;
    gap: var(--space-2);
  }
</style>
