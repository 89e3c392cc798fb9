<script lang="ts">
  import SchemaTable from './SchemaTable.svelte'
  import WithSchema from './WithSchema.svelte'
  import type { Kind } from './href'

  // The table of a kind that fills a page.
  let { kind }: { kind: Kind } = $props()
</script>

<WithSchema {kind}>
  {#snippet children(schema)}<SchemaTable {kind} {schema} />{/snippet}
</WithSchema>
