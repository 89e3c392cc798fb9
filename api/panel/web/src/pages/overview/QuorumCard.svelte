<script lang="ts">
  import type { Objects } from '$/api/client'
  import GuideLink from '$/manual/GuideLink.svelte'
  import { manual } from '$/manual/manual.svelte'
  import { toneOfState } from '$/pages/vms/guest'
  import Card from '$/parts/Card.svelte'
  import Copy from '$/parts/Copy.svelte'
  import State from '$/parts/State.svelte'
  import t from '$/texts/en/quorum'
  import states from '$/texts/en/states'

  let { quorum }: { quorum: Objects['Quorum'] } = $props()

  const shownMax = 8 // nodes, and VMs of one group
  const missing = $derived(quorum.missing ?? [])
  const all = $derived(quorum.guests ?? [])
  const groupOf = ({ state, note }: Objects['QuorumGuest']): string => `${state} ${note}`
  const groups = $derived([...new Set(all.map(groupOf))].map((group) => all.filter((guest) => groupOf(guest) === group)))
  const recovery = $derived(quorum.steps?.filter((step) => step.recovery) ?? [])
</script>

{#snippet list(steps: Objects['QuorumStep'][])}
  <ol>
    {#each steps as { text, commands } (text)}
      <li>
        {text}
        {#each commands ?? [] as command (command)}<div class="command"><code>{command}</code><Copy text={command} /></div>{/each}
      </li>
    {/each}
  </ol>
{/snippet}

<Card title={t.title} tone="bad">
  <p>{quorum.voters ? t.voters(quorum.reachable ?? 0, quorum.voters, quorum.node) : ''} {t.effect}</p>
  <div class="sides">
    <div>
      {#if missing.length}
        <h3>{t.missing}</h3>
        <ul>
          {#each missing.slice(0, shownMax) as node (node.id)}
            <li><State tone="bad" text={node.name} /> <span class="soft">({node.reason})</span></li>
          {/each}
          {#if missing.length > shownMax}<li><a href="/cluster">{t.more(missing.length - shownMax)}</a></li>{/if}
        </ul>
      {/if}
      <h3>{t.guests(quorum.node)}</h3>
      <ul>
        {#each groups as guests, i (i)}
          {const { state = '', note = '' } = $derived({ ...guests[0] })}
          <li>
            <State tone={toneOfState(state)} text="{states[state] ?? state}:" />
            {#each guests.slice(0, shownMax) as { tenant, name } (`${tenant}/${name}`)}<a href="/vms/{tenant}/{name}">{name}</a>{' '}{/each}
            {#if guests.length > shownMax}<a href="/vms?q=node:{quorum.node}">{t.more(guests.length - shownMax)}</a>{/if}
            {#if note}<span class="soft">({note})</span>{/if}
          </li>
        {:else}
          <li>{quorum.guests_error ? t.guestsUnknown(quorum.guests_error) : t.guestsNone}</li>
        {/each}
      </ul>
      <p class="soft">{t.others}</p>
    </div>
    <div>
      <h3>{t.steps}</h3>
      {#if quorum.steps}{@render list(quorum.steps.filter((step) => !step.recovery))}{:else}<p>{t.askAdministrator}</p>{/if}
      {#if recovery.length}
        <details>
          <summary>{t.recovery}</summary>
          <p>{t.recoveryRisk}</p>
          {@render list(recovery)}
        </details>
      {/if}
      <GuideLink guide={manual.current?.ofCondition('quorum_lost')} />
    </div>
  </div>
</Card>

<style>
  .sides {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 320px), 1fr));
    column-gap: var(--space-6);
    overflow-wrap: anywhere;
  }
  h3 {
    margin: var(--space-4) 0 var(--space-2);
  }
  ol {
    margin: var(--space-2) 0;
    padding-left: var(--space-5);
    list-style: decimal;
  }
  li {
    margin-bottom: var(--space-2);
  }
  a {
    margin-right: var(--space-1);
    text-decoration: underline;
  }
  summary {
    padding: var(--space-1) 0;
    font-weight: 500;
    cursor: pointer;
  }
  .command {
    display: flex;
    align-items: center;
  }
</style>
