<script lang="ts">
  import type { HTMLInputAttributes } from 'svelte/elements'
  import t from '$/texts/en/objects'

  interface Props {
    label: string
    attributes: HTMLInputAttributes
    value: string // with its unit, e.g. 4 GiB; empty: not set
    units?: readonly string[]
    unit?: string // while the value has none
  }
  // A number with a selector for its unit. A unit that is typed after the number takes precedence.
  let { label, attributes, value = $bindable(), units = ['MiB', 'GiB', 'TiB'], unit: initial = 'GiB' }: Props = $props()

  let entered = $state.raw<{ text: string; unit: string; value: string }>()
  const { text, unit } = $derived.by(() => {
    if (entered?.value === value) return entered
    const [, text = value, unit = initial] = /^([\d.]+) ([a-z]+)$/i.exec(value) ?? []
    return { text, unit }
  })

  const hasUnit = (text: string): boolean => /\d\s*[a-z]/i.test(text)

  function enter(text: string, unit: string): void {
    const number = text.trim()
    entered = { text, unit, value: !number || hasUnit(number) ? number : `${number} ${unit}` }
    value = entered.value
  }
</script>

<div>
  <input {...attributes} inputmode="decimal" autocomplete="off" bind:value={() => text, (next) => enter(next, unit)} />
  <select aria-label={t.unitOf(label)} hidden={hasUnit(text)} bind:value={() => unit, (next) => enter(text, next)}>
    {#each new Set([...units, unit]) as one (one)}<option>{one}</option>{/each}
  </select>
</div>

<style>
  div {
    display: flex;
    gap: var(--space-2);
  }
  input,
  select {
    min-width: 0;
    min-height: var(--control);
    padding: 5px 10px;
    border: 1px solid var(--line-strong);
    border-radius: var(--radius);
    background: var(--surface);
  }
  input {
    width: 100%;
  }
  input[aria-invalid='true'] {
    border-color: var(--bad);
  }
  select {
    flex: 0 0 7.5em;
  }
</style>
