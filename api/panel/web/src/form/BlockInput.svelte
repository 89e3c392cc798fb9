<script lang="ts">
  import { tick } from 'svelte'
  import Button from '$/parts/Button.svelte'
  import t from '$/texts/en/objects'
  import BlockRow from './BlockRow.svelte'
  import Fields from './Fields.svelte'
  import { type Draft, type InputProps, blockOf, isActive, newDraft } from './draft'
  import { tableColumns, widthOf } from './rows'
  import { type Field, capital, helpOf, itemOf, labelOf } from './schema'

  // A nested block, or a list of them.
  let { field, value, place, set }: InputProps = $props()

  const fields = $derived(field.fields ?? [])
  const items = $derived(Array.isArray(value) ? (value as Draft[]) : [])
  const block = $derived(field.list ? undefined : blockOf(field, value))
  const columns = $derived(field.list ? tableColumns(fields) : undefined)
  const ordered = $derived(!['firewall', 'dns_record'].includes(place.kind))
  const widths = $derived(columns && `${columns.map(widthOf).join(' ')} calc(${ordered ? 3 : 2} * var(--control))`)
  let root: HTMLElement
  let switchedOff: Draft | undefined

  const inUse = (one: Field): boolean => items.some((item) => isActive(one, fields, item))
  const headOf = (column: Field[]): string => column.filter(inUse).map(labelOf).join(' / ')

  function toggle(on: boolean): void {
    if (!on) switchedOff = block
    set(on ? (switchedOff ?? newDraft(fields)) : undefined)
  }

  function splice(at: number, count: number, ...added: Draft[]): void {
    const next = [...items.slice(0, at), ...added, ...items.slice(at + count)]
    set(next.length ? next : undefined)
  }

  function remove(at: number): void {
    if (at === items.length - 1) root.querySelector<HTMLElement>(':scope > div > button')?.focus() // its own button disappears
    splice(at, 1)
  }

  async function add(): Promise<void> {
    splice(items.length, 0, newDraft(fields))
    await tick()
    root.querySelector<HTMLElement>(':scope > fieldset:last-of-type :is(input, select, textarea)')?.focus()
  }
</script>

{#snippet error(path: string)}
  {#if place.errors[path]}<small class="bad" role="alert">{place.errors[path]}</small>{/if}
{/snippet}

{#snippet buttons(name: string, item: Draft, i: number)}
  {#if ordered}
    <span class={{ first: !i }}>
      <Button look="quiet" icon="up" label={t.up(name)} onclick={() => splice(i - 1, 2, item, ...items.slice(i - 1, i))} />
    </span>
  {/if}
  <Button look="quiet" icon="delete" label={t.remove(name)} onclick={() => remove(i)} />
{/snippet}

<fieldset
  class={{ required: field.required && field.list, table: columns }}
  style:--columns={widths}
  data-field={place.path}
  bind:this={root}
>
  <legend>
    {#if field.list || field.required}
      {labelOf(field)}
    {:else}
      <label><input type="checkbox" bind:checked={() => !!block, toggle} />{labelOf(field)}</label>
    {/if}
  </legend>
  {#if helpOf(field)}<small>{helpOf(field)}</small>{/if}
  {@render error(place.path)}
  {#if block}<div class="box"><Fields {fields} draft={block} {place} {set} /></div>{/if}
  {#if columns && items.length}
    <div class="heads" aria-hidden="true">{#each columns as column, i (i)}<span>{headOf(column)}</span>{/each}</div>
  {/if}
  {#each items as item, i (i)}
    {const name = $derived(`${itemOf(field)} ${i + 1}`)}
    {const path = $derived(`${place.path}[${i}]`)}
    {const shared = $derived({ fields, draft: item, place: { ...place, path }, set: (next: Draft) => splice(i, 1, next) })}
    {#if columns}
      <BlockRow {...shared} {name} {columns}>{@render buttons(name, item, i)}</BlockRow>
    {:else}
      <fieldset class="box" aria-label={capital(name)}>
        <div class="head"><strong>{capital(name)}</strong>{@render buttons(name, item, i)}</div>
        {@render error(path)}
        <Fields {...shared} />
      </fieldset>
    {/if}
  {/each}
  {#if field.list}<div><Button icon="plus" onclick={add}>{t.add(itemOf(field))}</Button></div>{/if}
  {#if columns && items.length}
    <p>{#each columns.flat().filter(inUse).filter(helpOf) as one (one.name)}<small><b>{labelOf(one)}:</b> {helpOf(one)}</small>{/each}</p>
  {/if}
</fieldset>

<style>
  fieldset,
  .box {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--space-2);
    min-width: 0;
    margin: 0;
    padding: 0;
    border: 0;
  }
  legend {
    padding: 0 0 var(--space-1);
    font-weight: 500;
  }
  .box {
    padding: var(--space-3);
    border: 1px solid var(--line);
    border-radius: var(--radius);
    background: var(--page);
  }
  label,
  .head {
    display: flex;
    align-items: center;
    gap: var(--space-2);
  }
  .head {
    margin-block: calc(-1 * var(--space-1));
  }
  strong {
    margin-right: auto;
    font-weight: 600;
  }
  .first {
    visibility: hidden;
  }
  .table {
    container-type: inline-size;
  }
  .heads {
    display: none;
    grid-template-columns: var(--columns);
    align-items: end;
    gap: var(--space-2);
    color: var(--text-soft);
    font-size: var(--type-small);
  }
  @container (min-width: 500px) {
    .heads {
      display: grid;
    }
  }
</style>
