<script lang="ts">
  import type { Objects } from '$/api/client'
  import { polled } from '$/live/polled.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import nodes from '$/texts/en/nodes'

  let { name }: { name: string } = $props()

  const t = nodes.log
  let reloads = $state(0)
  let filter = $state('')
  const log = polled<Objects['NodeLog']>(
    () => `/v1/nodes/${name}/log?tail=2000`,
    () => reloads,
  )
  const lines = $derived((log.now?.lines ?? []).filter((line) => line.toLowerCase().includes(filter.toLowerCase())).reverse())
</script>

{#if log.problem}<ProblemView problem={log.problem} retry={() => reloads++} />{/if}
{#if log.now}
  <Card>
    <div class="bar">
      <input class="plain" type="search" aria-label={t.filter} placeholder={t.filter} bind:value={filter} />
      <Button onclick={() => reloads++}>{t.reload}</Button>
    </div>
    <p class="soft">{lines.length ? t.about : t.none}</p>
    <pre>{lines.join('\n')}</pre>
  </Card>
{/if}

<style>
  .bar {
    display: flex;
    gap: var(--space-3);
    margin-bottom: var(--space-3);
  }
  pre {
    margin-top: var(--space-3);
    font-size: var(--type-small);
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
</style>
