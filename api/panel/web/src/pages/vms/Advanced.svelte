<script lang="ts">
  import type { Snippet } from 'svelte'

  // A collapsible card of a form. It opens when one of its fields has an error.
  let { title, wrong = false, children }: { title: string; wrong?: boolean; children: Snippet } = $props()

  let open = $state(false)
  $effect(() => {
    if (wrong) open = true
  })
</script>

<details bind:open>
  <summary><h2>{title}</h2></summary>
  <div>{@render children()}</div>
</details>

<style>
  details {
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
    background: var(--surface);
  }
  summary {
    padding: var(--space-3) var(--space-5);
    cursor: pointer;
  }
  h2 {
    display: inline;
    margin-left: var(--space-1);
  }
  div {
    display: grid;
    gap: var(--space-4);
    padding: 0 var(--space-5) var(--space-4);
  }
</style>
