<script lang="ts">
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import t from '$/texts/en/flow'
  import Select from './Select.svelte'

  // Offers to continue with an object that exists. It shows nothing if there is none.
  let { label, objects, choose }: { label: string; objects: readonly { name: string }[]; choose: (name: string) => void } = $props()

  const names = $derived(objects.map(({ name }) => name).sort())
  let selected = $state('')
  const name = $derived(names.includes(selected) ? selected : names[0])
</script>

{#if name}
  <Card>
    <div class="existing">
      <Select {label} options={names} bind:value={() => name ?? '', (value) => (selected = value)} />
      <div><Button onclick={() => choose(name)}>{t.continueWith(name)}</Button></div>
    </div>
  </Card>
{/if}

<style>
  .existing {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(min(100%, 280px), 1fr));
    align-items: end;
    gap: var(--space-4);
  }
</style>
