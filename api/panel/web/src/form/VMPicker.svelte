<script lang="ts">
  import Button from '$/parts/Button.svelte'
  import texts from '$/texts/en/inputs'
  import ValueInput from './ValueInput.svelte'
  import { candidates } from './candidates.svelte'
  import type { InputProps } from './draft'
  import { helpOf, labelOf } from './schema'

  // A list of VMs with checkboxes. A user who sees no VMs can type their names.
  let { field, value, place, set }: InputProps = $props()

  const t = texts.vms
  const id = $props.id()
  const shownMax = 300
  const vms = candidates(() => 'vm', () => place.tenant ?? 'default')
  const picked = $derived([value ?? []].flat().map(String))
  const error = $derived(place.errors[place.path])
  let filter = $state('')

  const labels = $derived(new Map(vms().map((vm) => [vm.name, Object.entries(vm.labels ?? {}).map((pair) => pair.join('='))])))
  const names = $derived([...new Set([...labels.keys(), ...picked])].sort(new Intl.Collator('en', { numeric: true }).compare))
  const matching = $derived(names.filter((name) => `${name} ${labels.get(name) ?? ''}`.toLowerCase().includes(filter.trim().toLowerCase())))
  const shown = $derived(matching.filter((name, i) => i < shownMax || picked.includes(name)))

  const choose = (next: string[]): void => set(next.length ? [...new Set(next)] : undefined)
  const toggle = (name: string, on: boolean): void => choose(on ? [...picked, name] : picked.filter((one) => one !== name))

  function ignoreEnter(event: KeyboardEvent): void {
    if (event.key === 'Enter') event.preventDefault() // it would save the form
  }
</script>

{#if vms().length}
  <fieldset class={{ required: field.required }} data-field={place.path} aria-describedby={id}>
    <legend>{labelOf(field)}</legend>
    <div>
      <input type="search" aria-label={t.filter} placeholder={t.filter} aria-invalid={!!error} bind:value={filter} onkeydown={ignoreEnter} />
      <Button onclick={() => choose([...picked, ...shown])}>{t.selectShown}</Button>
      <Button onclick={() => choose([])}>{t.clear}</Button>
    </div>
    <ul>
      {#each shown as name (name)}
        <li><label><input type="checkbox" bind:checked={() => picked.includes(name), (on) => toggle(name, on)} />{name}</label></li>
      {:else}
        <li class="soft">{t.noMatch}</li>
      {/each}
    </ul>
    {#if matching.length > shown.length}<small>{t.more(matching.length - shown.length)}</small>{/if}
    <small {id} class={{ bad: error }} aria-live="polite">{error ?? `${t.count(picked.length, names.length)} ${helpOf(field) ?? ''}`}</small>
  </fieldset>
{:else}
  <ValueInput {field} {value} {place} {set} />
{/if}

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
  div {
    display: flex;
    flex-wrap: wrap;
    gap: var(--space-2);
  }
  div input {
    flex: 1 1 200px;
  }
  ul {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(130px, 1fr));
    gap: 2px;
    max-height: 200px;
    padding: var(--space-1);
    border: 1px solid var(--line);
    border-radius: var(--radius);
    overflow-y: auto;
  }
  label {
    display: flex;
    align-items: center;
    gap: var(--space-2);
    min-height: var(--control);
    padding-inline: var(--space-2);
    border-radius: var(--radius);
    overflow-wrap: anywhere;
    cursor: pointer;
  }
  label:hover {
    background: var(--hover);
  }
  label:has(:checked) {
    background: var(--chosen);
  }
</style>
