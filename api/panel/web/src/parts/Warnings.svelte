<script lang="ts">
  import type { Snippet } from 'svelte'
  import t from '$/texts/en/parts'
  import Card from './Card.svelte'

  let { warnings, more }: { warnings: string[]; more?: Snippet } = $props()
</script>

{#if warnings.length}
  <Card title={t.warnings} {more}>
    {#each warnings as warning, i (i)}<p>{warning}</p>{/each}
  </Card>
{/if}

<style>
  p {
    overflow-wrap: anywhere;
  }
  p + p {
    margin-top: var(--space-2);
  }
</style>
