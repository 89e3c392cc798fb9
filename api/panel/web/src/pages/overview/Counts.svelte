<script lang="ts">
  import type { Tone } from '$/parts/tone'
  import State from '$/parts/State.svelte'

  let { counts }: { counts: { label: string; value: string | number; href: string; tone: Tone }[] } = $props()
</script>

<ul>
  {#each counts as { label, value, href, tone } (label)}
    <li><a {href}><strong class="number">{value}</strong><State {tone} text={label} /></a></li>
  {/each}
</ul>

<style>
  ul {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(130px, 1fr));
    gap: var(--space-4);
  }
  a {
    display: grid;
    padding: var(--space-3) var(--space-4);
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
    background: var(--surface);
    color: var(--text);
  }
  a:hover {
    border-color: var(--accent);
    text-decoration: none;
  }
  strong {
    font-size: 1.6em;
  }
</style>
