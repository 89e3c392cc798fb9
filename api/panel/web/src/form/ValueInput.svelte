<script lang="ts">
  import Labeled from '$/parts/Field.svelte'
  import t from '$/texts/en/objects'
  import Picker from './Picker.svelte'
  import type { InputProps } from './draft'
  import { display, helpOf, labelOf } from './schema'
  import { Typed, isMultiline, textOf, unitOf, unitsFor } from './value'

  // The input of any field that is neither a block nor a map. In a table it is compact, without its help.
  let { field, value, place, set, compact = false }: InputProps & { compact?: boolean } = $props()

  const id = $props.id()
  const label = $derived(labelOf(field))
  const error = $derived(place.errors[place.path])
  const locked = $derived(place.editing && !!field.immutable)
  const hint = $derived(compact ? undefined : locked ? t.immutable : helpOf(field))
  const text = $derived(textOf(field, value))
  const unit = $derived(unitOf(field, value))
  const multiline = $derived(isMultiline(field, value))
  const rows = $derived(compact ? text.split('\n').length : field.list ? 2 : 5)
  const zones = $derived(field.name === 'time_zone' ? Intl.supportedValuesOf('timeZone') : undefined)
  const placeholder = $derived.by(() => {
    if (compact) return undefined
    if (field.list) return multiline ? t.lines : t.commas
    return field.type === 'command' ? t.command : undefined
  })

  const setText = (next: string): void => set(new Typed(next, { unit, multiline }))
  const setUnit = (next: number | undefined): void => set(new Typed(text, { unit: next }))

  // A browser reports a date without a time as empty. That must not silently remove a limit.
  const incomplete = 'incomplete'

  function setTime({ currentTarget: input }: { currentTarget: HTMLInputElement }): void {
    const next = input.validity.badInput ? incomplete : input.value
    if (next !== text) setText(next)
  }

  function showTime(input: HTMLInputElement): void {
    if (text !== incomplete && text !== input.value) input.value = text
  }
</script>

{#if field.type === 'boolean'}
  {const usual = $derived(field.default === 'true')}
  <div class="check wide" data-field={place.path}>
    <input
      {id}
      type="checkbox"
      disabled={locked}
      aria-invalid={!!error}
      aria-describedby="{id}-about"
      bind:checked={() => (value ?? usual) === true, (on) => set(on === usual ? undefined : on)}
    />
    <div>
      <label for={id}>{label}</label>
      <small id="{id}-about" class={{ bad: error }}>{error ?? hint}</small>
    </div>
  </div>
{:else}
  <div class={{ wide: multiline || field.type === 'command', required: field.required && !locked }} data-field={place.path}>
    <Labeled {label} {hint} {error}>
      {#snippet children(labeled)}
        {const attributes = $derived({ ...labeled, 'aria-required': field.required })}
        {const plain = $derived({ ...attributes, placeholder, autocapitalize: 'off', spellcheck: false } as const)}
        {#if locked}
          <input {...labeled} readonly value={display(field, value)} />
        {:else if field.enum || field.refers || field.suggested}
          <Picker {field} {value} {place} {set} {attributes} />
        {:else if multiline}
          <textarea {...plain} class={{ sensitive: field.sensitive }} {rows} bind:value={() => text, setText}></textarea>
        {:else if unit}
          <div class="amount">
            <input {...plain} inputmode="decimal" autocomplete="off" bind:value={() => text, setText} />
            <!-- A unit in the text, as in 90m, takes precedence. -->
            <select aria-label={t.unitOf(label)} hidden={/\d\s*[a-z]/i.test(text)} bind:value={() => unit, setUnit}>
              {#each unitsFor(field, unit) as [name, factor] (name)}<option value={factor}>{name}</option>{/each}
            </select>
          </div>
        {:else if field.type === 'time'}
          <input {...attributes} type="datetime-local" {@attach showTime} oninput={setTime} onblur={setTime} />
        {:else if field.sensitive}
          <input {...plain} type="password" autocomplete="new-password" bind:value={() => text, setText} />
        {:else}
          <input {...plain} autocomplete="off" list={zones && id} bind:value={() => text, setText} />
          {#if zones}<datalist {id}>{#each zones as zone (zone)}<option value={zone}></option>{/each}</datalist>{/if}
        {/if}
      {/snippet}
    </Labeled>
  </div>
{/if}

<style>
  .check,
  .amount {
    display: flex;
    align-items: baseline;
    gap: var(--space-2);
  }
  label {
    font-weight: 500;
    cursor: pointer;
  }
  .amount select {
    flex: 0 0 min(7.5em, 55%);
  }
  input[readonly] {
    color: var(--text-soft);
  }
  textarea {
    font-family: var(--mono);
    resize: vertical;
  }
  .sensitive:not(:focus) {
    color: transparent;
    text-shadow: 0 0 7px var(--text-soft);
  }
</style>
