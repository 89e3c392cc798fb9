<script lang="ts">
  import { health } from '$/frame/health.svelte'
  import { followConditions } from '$/live/conditions.svelte'
  import { hrefOf } from '$/pages/registry'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Conditions from '$/parts/Conditions.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import { type Condition, withoutEffects } from '$/parts/condition'
  import t from '$/texts/en/health'

  // changes: the list is read again whenever this differs.
  let { changes }: { changes: string } = $props()

  const firstPage = 8
  const nextPage = 50
  let shown = $state(firstPage)

  const revision = $derived(changes + (health.status?.attention ?? []).map(({ kind, object }) => kind + (object ?? '')).join())
  const answer = followConditions({}, () => revision)
  const conditions = $derived(withoutEffects(answer.all ?? []))
</script>

<Card title={t.title}>
  {#if answer.problem}
    <ProblemView problem={answer.problem} />
  {:else if !answer.all}
    <p class="soft">{t.checking}</p>
  {:else if !conditions.length}
    <State tone="good" text={t.fine} />
  {:else}
    <Conditions conditions={conditions.slice(0, shown)} link={({ kind, name, tenant }: Condition) => hrefOf(kind, name, tenant)} />
    {#if conditions.length > shown}<Button onclick={() => (shown += nextPage)}>{t.more(conditions.length - shown)}</Button>{/if}
  {/if}
</Card>
