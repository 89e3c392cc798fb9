<script lang="ts">
  import { act } from '$/act/act.svelte'
  import { localTimes } from '$/format'
  import t from '$/texts/en/health'
  import Button from './Button.svelte'
  import State from './State.svelte'
  import Time from './Time.svelte'
  import { type Condition, repairOf, toneOfCondition } from './condition'

  let { conditions, link }: { conditions: readonly Condition[]; link?: (condition: Condition) => string | undefined } = $props()
</script>

<ul>
  {#each conditions as condition, i (i)}
    {@const href = link?.(condition)}
    {@const repair = repairOf(condition)}
    <li>
      <State tone={toneOfCondition(condition)} text={condition.not_set_up ? t.notSetUp : (t.states[condition.state] ?? condition.state)} />
      <div>
        {#if href}<a {href}>{localTimes(condition.reason)}</a>{:else}{localTimes(condition.reason)}{/if}
        {#if condition.advice?.manual}<p>{condition.advice.manual}</p>{/if}
        <p class="soft">
          {#if repair}<Button onclick={() => act(repair)}>{repair.verb}</Button>{/if}
          {#if condition.next}<code>{condition.next}</code>{/if}
          {#if condition.observed_at}<span>{t.evidence} <Time at={condition.observed_at} /></span>{/if}
        </p>
      </div>
    </li>
  {/each}
</ul>

<style>
  li {
    display: grid;
    grid-template-columns: 100px minmax(0, 1fr);
    align-items: start;
    gap: var(--space-2);
    padding: 6px 0;
    overflow-wrap: anywhere;
  }
  p {
    display: flex;
    flex-wrap: wrap;
    align-items: baseline;
    gap: 0 var(--space-4);
  }
  @media (max-width: 720px) {
    li {
      grid-template-columns: minmax(0, 1fr);
      gap: 0;
    }
  }
</style>
