<script lang="ts">
  import type { Objects } from '$/api/client'

  let { parts }: { parts: Objects['HostDiffPart'][] } = $props()
</script>

{#each parts as { name, lines } (name)}
  <h3>{name}</h3>
  <pre>{#each lines ?? [] as line, i (i)}<span class={{ added: line[0] === '+', removed: line[0] === '-' }}>{line}</span>{/each}</pre>
{/each}

<style>
  h3 {
    margin: var(--space-3) 0 var(--space-2);
    overflow-wrap: anywhere;
  }
  pre span {
    display: block;
    font-family: var(--mono);
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
  .added {
    background: var(--good-soft);
    color: var(--good);
  }
  .removed {
    background: var(--bad-soft);
    color: var(--bad);
  }
</style>
