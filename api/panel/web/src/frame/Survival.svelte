<script lang="ts">
  import { live } from '$/live/store.svelte'
  import State from '$/parts/State.svelte'
  import { health } from './health.svelte'
  import { factsOf } from './resilience'

  const facts = $derived(live.link === 'live' ? factsOf(health.status) : [])
</script>

{#if facts.length}
  <a class="survival" href="/">
    {#each facts as fact (fact.name)}
      <span>{fact.name}</span>
      <State tone={fact.tone} text={fact.text} title={fact.more} long />
    {/each}
  </a>
{/if}

<style>
  .survival {
    display: grid;
    gap: 2px;
    margin-top: auto;
    padding: var(--space-4) var(--space-2) 0;
    color: var(--text-soft);
    font-size: var(--type-small);
  }
  .survival:hover {
    text-decoration: none;
  }
</style>
