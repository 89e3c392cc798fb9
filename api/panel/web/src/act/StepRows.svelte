<script lang="ts">
  import type { Snippet } from 'svelte'
  import { Problem } from '$/api/client'
  import Button from '$/parts/Button.svelte'
  import Details from '$/parts/Details.svelte'
  import State from '$/parts/State.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import type { Tone } from '$/parts/tone'
  import texts from '$/texts/en/parts'
  import { warningsIn } from './plan'
  import type { Row } from './stand'

  // One row for each object of an action. Those that need attention come first.
  let { rows, overrides }: { rows: Row[]; overrides?: Snippet<[Problem]> } = $props()

  const t = texts.act
  const tones: Record<Row['state'], Tone> = { failed: 'bad', skipped: 'warn', running: 'busy', ready: 'good', unchecked: 'idle', done: 'good' }
  const states = Object.keys(tones) as Row['state'][]
  const pageSize = 20
  let shown = $state(pageSize)

  const warned = ({ plan }: Row): number => Number(!!plan?.note_details?.some(({ severity }) => severity === 'warning'))
  const sorted = $derived(rows.toSorted((a, b) => states.indexOf(a.state) - states.indexOf(b.state) || warned(b) - warned(a)))
</script>

<p class="counts" role="status">
  {#each states as one (one)}
    {const count = $derived(rows.filter((row) => row.state === one).length)}
    {#if count}<State tone={tones[one]} text="{count} {t.rows[one].toLowerCase()}" />{/if}
  {/each}
</p>
<ul aria-label={t.objects}>
  {#each sorted.slice(0, shown) as row (row.step)}
    {const problem = $derived(row.problem ?? (row.task?.error && new Problem(row.task.error)))}
    <li>
      <strong>{row.step.name}</strong>
      <State tone={tones[row.state]} text={t.rows[row.state]} />
      <div>
        {#if problem}
          <p class="reason">{problem.message}</p>
          {@render overrides?.(problem)}
          <Details text={problem.original} requestID={problem.body.request_id} />
        {:else if row.state === 'running'}
          <progress max="100" value={row.task?.percent ?? 0} aria-label={row.step.name}></progress>
        {:else if row.plan}
          <Warnings warnings={warningsIn([row.plan])} planned />
        {/if}
      </div>
    </li>
  {/each}
</ul>
{#if rows.length > shown}<p><Button look="quiet" icon="down" onclick={() => (shown *= 5)}>{t.showMore(rows.length - shown)}</Button></p>{/if}

<style>
  .counts,
  li {
    display: flex;
    flex-wrap: wrap;
    align-items: start;
    gap: var(--space-1) var(--space-4);
  }
  li {
    padding: var(--space-2) 0;
    border-top: 1px solid var(--line);
    overflow-wrap: anywhere;
  }
  strong {
    width: 9em;
  }
  li > :global(.state) {
    min-width: 6em;
  }
  div {
    flex: 1 1 300px;
  }
  .reason {
    white-space: pre-line;
  }
  progress {
    width: 100%;
    accent-color: var(--accent);
  }
</style>
