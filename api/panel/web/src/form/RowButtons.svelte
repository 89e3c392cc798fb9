<script lang="ts">
  import Button from '$/parts/Button.svelte'
  import { rowActions } from './actions'
  import type { Kind } from './href'
  import type { Stored } from './schema'

  // Edit and Delete in the actions of a Table.
  let { kind, object, tabindex }: { kind: Kind; object: Stored; tabindex?: number } = $props()
</script>

{#each rowActions(kind, object) as { icon, label, reason, run } (icon)}
  <Button look="quiet" {icon} {label} {reason} {tabindex} onclick={run} />
{/each}
