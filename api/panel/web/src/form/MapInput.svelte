<script lang="ts">
  import { tick } from 'svelte'
  import Button from '$/parts/Button.svelte'
  import t from '$/texts/en/objects'
  import { candidates } from './candidates.svelte'
  import type { InputProps } from './draft'
  import { helpOf, labelOf } from './schema'
  import { type Pair, TypedPairs, pairsOf } from './value'

  // Rows of keys and values. A selector suggests the labels in use, and shows the objects that match.
  let { field, value, place, set }: InputProps = $props()

  const id = $props.id()
  const namesMax = 8
  const label = $derived(labelOf(field))
  const error = $derived(place.errors[place.path])
  const entered = $derived(pairsOf(field, value))
  const pairs = $derived<Pair[]>(entered.length || !field.required ? entered : [['', '']])
  const filled = $derived(pairs.filter(([key]) => key.trim()))

  const labeled = candidates(() => field.selects ?? (place.path === 'labels' ? place.kind : undefined), () => place.tenant)
  const referred = candidates(() => field.refers, () => place.tenant ?? 'default')
  const keys = $derived([...(field.suggested ?? []), ...labeled().flatMap((one) => Object.keys(one.labels ?? {}))])
  const matching = $derived(labeled().filter((one) => filled.every(([key, text]) => one.labels?.[key.trim()] === text)))
  const names = $derived(matching.slice(0, namesMax + 1).map((one, i) => (i < namesMax ? one.name : '…')))
  const about = `${id}-about`
  const shared = $derived({ autocapitalize: 'off', spellcheck: false, 'aria-invalid': !!error, 'aria-describedby': about } as const)
  let root: HTMLElement

  const valuesOf = (key: string): string[] => [...referred().map((one) => one.name), ...labeled().flatMap((one) => one.labels?.[key] ?? [])]
  const replace = (at: number, ...rows: Pair[]): void => set(new TypedPairs([...pairs.slice(0, at), ...rows, ...pairs.slice(at + 1)]))

  async function add(): Promise<void> {
    replace(pairs.length, ['', ''])
    await tick()
    root.querySelector<HTMLElement>('.pair:last-of-type input')?.focus()
  }
</script>

{#snippet options(name: string | number, values: string[])}
  <datalist id="{id}-{name}">{#each [...new Set(values)].sort() as one (one)}<option value={one}></option>{/each}</datalist>
{/snippet}

<fieldset class={{ required: field.required }} data-field={place.path} bind:this={root}>
  <legend>{label}</legend>
  {#each pairs as [key, text], i (i)}
    {const setKey = $derived((next: string) => replace(i, [next, text]))}
    {const setText = $derived((next: string) => replace(i, [key, next]))}
    <div class="pair">
      <input {...shared} aria-label={t.keyOf(label, i + 1)} placeholder={t.key} list="{id}-keys" bind:value={() => key, setKey} />
      <span class="soft" aria-hidden="true">=</span>
      {#if text.includes('\n')}
        <textarea {...shared} aria-label={t.valueOf(label, i + 1)} bind:value={() => text, setText}></textarea>
      {:else}
        <input {...shared} aria-label={t.valueOf(label, i + 1)} placeholder={t.value} list="{id}-{i}" bind:value={() => text, setText} />
      {/if}
      <Button look="quiet" icon="close" label={t.remove(t.entryOf(label, i + 1))} onclick={() => replace(i)} />
      {@render options(i, valuesOf(key))}
    </div>
  {/each}
  {@render options('keys', keys)}
  <p>
    <Button icon="plus" label={t.addTo(label)} onclick={add}>{t.addEntry}</Button>
    <small id={about} class={{ bad: error }} aria-live="polite">
      {error ?? (field.selects && filled.length ? t.matches(matching.length, names.join(', ')) : helpOf(field))}
    </small>
  </p>
</fieldset>

<style>
  fieldset {
    display: grid;
    gap: var(--space-2);
    padding: 0;
    border: 0;
  }
  legend {
    padding: 0 0 5px;
    font-weight: 500;
  }
  .pair,
  p {
    display: grid;
    grid-template-columns: minmax(0, 1fr) auto minmax(0, 1fr) auto;
    align-items: center;
    gap: var(--space-2);
  }
  p {
    grid-template-columns: auto minmax(0, 1fr);
  }
</style>
