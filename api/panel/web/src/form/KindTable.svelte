<script lang="ts">
  import { untrack } from 'svelte'
  import { follow } from '$/live/store.svelte'
  import { hrefOf } from '$/pages/registry'
  import Card from '$/parts/Card.svelte'
  import Missing from '$/parts/Missing.svelte'
  import Rows, { type Cell } from '$/parts/Rows.svelte'
  import type { Column } from '$/parts/table'
  import t from '$/texts/en/objects'
  import CreateButton from './CreateButton.svelte'
  import WithSchema from './WithSchema.svelte'
  import { rowActions } from './actions'
  import { columnsOf } from './columns'
  import type { Kind } from './href'
  import { type Stored, capital, pluralOf } from './schema'

  // A card with all objects of a kind, for kinds that have few.
  let { kind }: { kind: Kind } = $props()

  const list = follow(untrack(() => kind))
  const title = $derived(capital(pluralOf(kind)))

  function cellsOf(object: Stored, columns: Column<Stored>[]): Cell[] {
    const facts = columns.slice(1).map((column) => ({ text: column.value(object) }))
    return [{ text: object.name, href: hrefOf(kind, object.name, object.tenant) }, ...facts, { acts: rowActions(kind, object) }]
  }
</script>

<Card {title}>
  {#snippet more()}<CreateButton {kind} look="plain" />{/snippet}
  {#if list.problem || !list.loaded}
    <Missing loaded={false} problem={list.problem} />
  {:else}
    <WithSchema {kind}>
      {#snippet children(schema)}
        {const columns = $derived(columnsOf(schema, list.items))}
        <Rows
          label={title}
          heads={[...columns.map((column) => column.title), '']}
          rows={list.items.map((object) => cellsOf(object, columns))}
          empty="{t.empty(pluralOf(kind))} {schema.summary ?? ''}"
        />
      {/snippet}
    </WithSchema>
  {/if}
</Card>
