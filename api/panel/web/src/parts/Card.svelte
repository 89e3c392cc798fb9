<script lang="ts">
  import type { Snippet } from 'svelte'
  import type { Tone } from './tone'

  let { title, tone, more, children }: { title?: string; tone?: Tone; more?: Snippet; children: Snippet } = $props()
</script>

<section data-tone={tone} aria-label={tone && title}>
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
  section[data-tone] {
    border-color: var(--tone);
    border-top-width: 4px;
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
