<script lang="ts">
  import { hrefOf } from '$/pages/registry'
  import type { Body } from '$/parts/form'
  import t from '$/texts/en/objects'
  import { isSet } from './draft'
  import { type Field, type Schema, type Stored, capital, display, itemOf, labelOf } from './schema'

  // The fields of an object that have a value, with links to the objects that they name. Settings also list their defaults.
  let { schema, object }: { schema: Schema; object: Stored } = $props()

  const fields = $derived((schema.fields ?? []).filter((field) => field.name !== 'name'))
  const has = (field: Field, block: Body): boolean => isSet(block[field.name]) || (field.default === 'true' && block[field.name] === false)
  const setIn = (fields: Field[], block: Body): Field[] =>
    fields.filter((field) => !field.read_only && (schema.singleton || has(field, block)))

  function defaultOf(field: Field): string {
    const value = field.default ?? /(?:0 means|default:?|empty:) ([^;,]+)/.exec(field.help ?? '')?.[1]
    return value ? t.standard(value) : t.unset
  }
</script>

{#snippet facts(fields: Field[], block: Body)}
  <dl>
    {#each setIn(fields, block) as field (field.name)}
      {const values = $derived([block[field.name]].flat())}
      {#if !has(field, block)}
        <dt>{labelOf(field)}</dt>
        <dd class="soft">{defaultOf(field)}</dd>
      {:else if field.type === 'block'}
        {#each values as inner, i (i)}
          <dt>{field.list ? `${capital(itemOf(field))} ${i + 1}` : labelOf(field)}</dt>
          <dd class="nested">{@render facts(field.fields ?? [], inner as Body)}</dd>
        {/each}
      {:else if field.refers && field.type === 'text'}
        {const tenant = $derived(String(block.secret_tenant ?? block.tenant ?? object.tenant ?? 'default'))}
        <dt>{labelOf(field)}</dt>
        <dd>{#each values as name, i (i)}<a href={hrefOf(field.refers, String(name), tenant)}>{name}</a>{/each}</dd>
      {:else}
        <dt>{labelOf(field)}</dt>
        <dd class="text">{display(field, block[field.name])}</dd>
      {/if}
    {/each}
  </dl>
{/snippet}

{#if setIn(fields, { ...object }).length}{@render facts(fields, { ...object })}{:else}<p class="soft">{t.allDefault}</p>{/if}

<style>
  dl {
    display: grid;
    grid-template-columns: fit-content(40%) minmax(0, 1fr);
    gap: var(--space-2) var(--space-5);
  }
  dt {
    color: var(--text-soft);
  }
  dd {
    overflow-wrap: anywhere;
  }
  a {
    margin-right: var(--space-3);
  }
  .text {
    white-space: pre-wrap;
  }
  .nested {
    padding-left: var(--space-3);
    border-left: 2px solid var(--line);
  }
</style>
