<script lang="ts">
  import { follow } from '$/live/store.svelte'
  import { hrefOf, listOf } from '$/pages/registry'
  import Card from '$/parts/Card.svelte'
  import State from '$/parts/State.svelte'
  import Time from '$/parts/Time.svelte'
  import t from '$/texts/en/runbooks'
  import { type Proposal, objectOf, sourceOf, stateOf, stepsOf } from './proposal'

  // The newest proposals that pass a filter. Without any, there is no card.
  let { title, filter }: { title: string; filter: (proposal: Proposal) => boolean } = $props()

  const shownMax = 5
  const all = follow('proposal')
  const proposals = $derived(all.items.filter(filter).sort((a, b) => b.created! - a.created!))
</script>

{#if proposals.length}
  <Card {title}>
    <ul>
      {#each proposals.slice(0, shownMax) as proposal (proposal.name)}
        <li>
          <State {...stateOf(proposal.state)} />
          <div>
            <a href={hrefOf('proposal', proposal.name)}>{objectOf(proposal)}: {stepsOf(proposal)}</a>
            <p class="soft">{sourceOf(proposal)}, <Time at={proposal.created_at} /></p>
          </div>
        </li>
      {/each}
    </ul>
    {#if proposals.length > shownMax}<p><a href={listOf('proposal')}>{t.more(proposals.length - shownMax)}</a></p>{/if}
  </Card>
{/if}

<style>
  li {
    display: grid;
    grid-template-columns: 140px minmax(0, 1fr);
    align-items: start;
    gap: 0 var(--space-2);
    padding: 6px 0;
    overflow-wrap: anywhere;
  }
  @media (max-width: 720px) {
    li {
      grid-template-columns: minmax(0, 1fr);
    }
  }
</style>
