<script lang="ts">
  import { valueText } from '$/format'
  import t from '$/texts/en/fields'
  import { diff } from './diff'
  import { wordsOf } from './fields'

  let { before, after }: { before: unknown; after: unknown } = $props()
  const fields = $derived(diff(before, after).filter(({ field }) => !/(^|\.)vm_ids\b/.test(field))) // the names say the same
  const sensitive = /^cloud_init\.(user_data|.*\.password_hash)$/

  function textOf(field: string, value: unknown): string {
    if (sensitive.test(field)) return t.hidden
    if (field === 'ha') return t.ha[String(value)] ?? String(value)
    if (typeof value === 'boolean') return value ? t.yes : t.no
    if (typeof value === 'object') return JSON.stringify(value)
    return valueText(field, value)
  }
</script>

<ul>
  {#each fields as one, i (i)}
    <li>
      <span class="soft" title={one.field}>{wordsOf(one.field)}{one.item ? ` (${one.item})` : ''}</span>
      {#if one.before !== undefined}<del>{textOf(one.field, one.before)}</del>{/if}
      {#if one.after !== undefined}<ins>{textOf(one.field, one.after)}</ins>{/if}
    </li>
  {/each}
</ul>

<style>
  ul {
    display: grid;
    gap: 3px;
    font-size: var(--type-small);
  }
  li {
    display: flex;
    flex-wrap: wrap;
    gap: 2px 8px;
    overflow-wrap: anywhere;
  }
  li > :first-child::first-letter {
    text-transform: uppercase;
  }
  del,
  ins {
    padding: 0 5px;
    border-radius: 3px;
  }
  del {
    background: var(--bad-soft);
    color: var(--bad);
  }
  ins {
    background: var(--good-soft);
    color: var(--good);
    text-decoration: none;
  }
</style>
