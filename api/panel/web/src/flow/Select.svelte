<script lang="ts">
  import Field from '$/parts/Field.svelte'

  interface Props {
    label: string
    hint?: string
    options: readonly string[] | Record<string, string> // values, or labels by value
    empty?: string // label of an additional first option, whose value is ""
    value: string
  }
  let { label, hint, options, empty, value = $bindable() }: Props = $props()

  const pairs = $derived(Array.isArray(options) ? [...new Set<string>(options)].map((one) => [one, one]) : Object.entries(options))
</script>

<Field {label} {hint}>
  {#snippet children(attributes)}
    <select {...attributes} bind:value>
      {#if empty}<option value="">{empty}</option>{/if}
      {#each pairs as [option, text] (option)}<option value={option}>{text}</option>{/each}
    </select>
  {/snippet}
</Field>
