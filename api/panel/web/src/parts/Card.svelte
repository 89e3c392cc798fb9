<script lang="ts">
  import type { Snippet } from 'svelte'

  let { title, more, children }: { title?: string; more?: Snippet; children: Snippet } = $props()
</script>

<section>
  {#if title}<header><h2>{title}</h2>{@render more?.()}</header>{/if}
  {@render children()}
</section>

<style>
  section {
    min-width: 0;
    padding: var(--space-4) var(--space-5);
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
    background: var(--surface);
  }
  header {
    display: flex;
    align-items: center;
    flex-wrap: wrap;
    gap: var(--space-3);
    margin-bottom: var(--space-3);
  }
  h2 {
    margin-right: auto;
  }
  @media (max-width: 720px) {
    section {
      padding: var(--space-4);
    }
  }
</style>
