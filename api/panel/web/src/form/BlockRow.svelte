<script lang="ts">
  import type { Snippet } from 'svelte'
  import Button from '$/parts/Button.svelte'
  import { ownerOf } from '$/parts/form'
  import t from '$/texts/en/inputs'
  import Fields from './Fields.svelte'
  import ValueInput from './ValueInput.svelte'
  import { type Draft, type Place, isActive, isSet, resultOf, withValue } from './draft'
  import { type Field, capital, display, labelOf } from './schema'

  interface Props {
    name: string
    fields: readonly Field[]
    columns: Field[][]
    draft: Draft
    place: Place
    set: (draft: Draft) => void
    children: Snippet // its buttons
  }
  // One item of a list as a row of a table. Where the table does not fit, it is a card with labels.
  let { name, fields, columns, draft, place, set, children }: Props = $props()

  const pathOf = (field: Field): string => `${place.path}.${field.name}`
  const folded = $derived(fields.filter((field) => !field.common && !field.read_only && isActive(field, fields, draft)))
  const summary = $derived.by(() => {
    const { body } = resultOf(fields, draft)
    return folded.filter((field) => isSet(body[field.name])).map((field) => `${labelOf(field)}: ${display(field, body[field.name])}`)
  })
  let open = $state(false)

  $effect.pre(() => {
    if (Object.keys(place.errors).some((path) => ownerOf(path, folded.map(pathOf)))) open = true
  })
</script>

<fieldset aria-label={capital(name)}>
  {#each columns as column, i (i)}
    <div class={['cell', { long: column[0]?.multiline }]}>
      {#each column.filter((one) => isActive(one, fields, draft)) as field (field.name)}
        {const setValue = $derived((value: unknown) => set(withValue(draft, field.name, value)))}
        <ValueInput {field} value={draft[field.name]} place={{ ...place, path: pathOf(field) }} set={setValue} compact />
      {/each}
    </div>
  {/each}
  <div class="actions">
    {#if folded.length}<Button look="quiet" icon="more" label={t.moreOf(name)} aria-expanded={open} onclick={() => (open = !open)} />{/if}
    {@render children()}
  </div>
  {#if place.errors[place.path]}<small class="bad below" role="alert">{place.errors[place.path]}</small>{/if}
  {#if open}
    <div class="below"><Fields {fields} {draft} {place} {set} onlyFolded /></div>
  {:else if summary.length}
    <small class="below">{summary.join('; ')}</small>
  {/if}
</fieldset>

<style>
  fieldset {
    display: grid;
    grid-template-columns: repeat(2, minmax(0, 1fr));
    align-items: start;
    gap: var(--space-1) var(--space-2);
    min-width: 0;
    margin: 0;
    padding: 0 0 var(--space-2);
    border: 0;
    border-bottom: 1px solid var(--line);
  }
  .actions {
    display: flex;
    justify-content: flex-end;
  }
  .actions,
  .long,
  .below {
    grid-column: 1 / -1;
  }
  @container (min-width: 500px) {
    fieldset {
      grid-template-columns: var(--columns);
    }
    .actions,
    .long {
      grid-column: auto;
    }
    .cell :global(label) {
      position: absolute; /* the head of the column shows it */
      width: 1px;
      height: 1px;
      overflow: hidden;
      clip-path: inset(50%);
    }
  }
</style>
