<script lang="ts">
  import type { Objects } from '$/api/client'
  import { polled } from '$/live/polled.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import nodes from '$/texts/en/nodes'
  import NodeJournal from './NodeJournal.svelte'

  let { name }: { name: string } = $props()

  const t = nodes.log
  let reloads = $state(0)
  let filter = $state('')
  let source = $state('agent')
  let boot = $state('current')
  const log = polled<Objects['NodeLog']>(
    () => (source === 'agent' ? `/v1/nodes/${name}/log?tail=2000` : undefined),
    () => reloads,
  )
  const lines = $derived((log.now?.lines ?? []).filter((line) => line.toLowerCase().includes(filter.toLowerCase())).reverse())
</script>

{#snippet options(labels: Record<string, string>)}
  {#each Object.entries(labels) as [value, label] (value)}<option {value}>{label}</option>{/each}
{/snippet}

<Card>
  <div class="bar">
    <select class="plain" aria-label={t.source} bind:value={source}>{@render options(t.sources)}</select>
    {#if source !== 'agent'}<select class="plain" aria-label={t.boot} bind:value={boot}>{@render options(t.boots)}</select>{/if}
    <input class="plain" type="search" aria-label={t.filter} placeholder={t.filter} bind:value={filter} />
    <Button onclick={() => reloads++}>{t.reload}</Button>
  </div>
  {#if source !== 'agent'}
    {#key [name, source, boot].join()}<NodeJournal {name} {source} {boot} {filter} {reloads} />{/key}
  {:else if log.problem}
    <ProblemView problem={log.problem} retry={() => reloads++} />
  {:else if log.now}
    <p class="soft">{lines.length ? t.about : t.none}</p>
    <pre>{lines.join('\n')}</pre>
  {/if}
</Card>

<style>
  .bar {
    display: flex;
    flex-wrap: wrap;
    gap: var(--space-3);
    margin-bottom: var(--space-3);
  }
  .bar select,
  .bar input {
    width: auto;
  }
  .bar input {
    flex: 1;
  }
  pre {
    margin-top: var(--space-3);
    font-size: var(--type-small);
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
</style>
