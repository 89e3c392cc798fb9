<script lang="ts">
  import Name from '$/parts/Name.svelte'
  import { isLong } from '$/parts/table'
  import { session } from '$/session/session.svelte'
  import { hrefOf } from './registry'

  // The name of an object by its key, which leads to it where a page shows it.
  let { kind, key }: { kind: string; key: string } = $props()

  const parts = $derived(key.split('/'))
  const name = $derived(parts.at(-1) ?? key)
  const closed = $derived(session.tenants.length > 0 && ['node', 'pool', 'backup_store'].includes(kind)) // their users only know the name
  const href = $derived(closed ? undefined : hrefOf(kind, name, parts.length > 1 ? parts[0] : undefined))
</script>

{#snippet text()}{#if isLong(name)}<Name text={name} />{:else}{name}{/if}{/snippet}
{#if href}<a {href}>{@render text()}</a>{:else}{@render text()}{/if}
