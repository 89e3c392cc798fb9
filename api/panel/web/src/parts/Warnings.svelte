<script lang="ts">
  import type { Snippet } from 'svelte'
  import t from '$/texts/en/parts'
  import Card from './Card.svelte'

  let { warnings, more }: { warnings: string[]; more?: Snippet } = $props()

  const shownMax = 2 // more would push the page off a phone's screen
</script>

{#if warnings.length}
  <Card title={t.warnings} {more}>
    {#each warnings.slice(0, shownMax) as warning, i (i)}<p>{warning}</p>{/each}
    {#if warnings.length > shownMax}
      <details>
        <summary>{t.moreWarnings(warnings.length - shownMax)}</summary>
        {#each warnings.slice(shownMax) as warning, i (i)}<p>{warning}</p>{/each}
      </details>
    {/if}
  </Card>
{/if}

<style>
  p {
    overflow-wrap: anywhere;
  }
  p + p,
  details {
    margin-top: var(--space-2);
  }
</style>
