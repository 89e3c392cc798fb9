<script lang="ts">
  import { type Snippet, onDestroy } from 'svelte'
  import type { Problem } from '$/api/client'
  import Button from '$/parts/Button.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import t from '$/texts/en/flow'
  import Steps from './Steps.svelte'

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
  <div class="steps"><Steps {steps} step={loaded ? step : ''} /></div>
  <div class="step">
    <h2 tabindex="-1" bind:this={heading}>{loaded ? (steps[step] ?? t.done) : t.loading}</h2>
    {#if problem}<ProblemView {problem} />{/if}
    {#if loaded}{@render children()}{/if}
  </div>
</Page>

<style>
  .steps {
    padding-bottom: var(--space-4);
    border-bottom: 1px solid var(--line);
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
