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
  import Checklist from './Checklist.svelte'

  // changes: the list is read again whenever this differs.
  let { changes }: { changes: string } = $props()

  const firstPage = 8
  const nextPage = 50
  let shown = $state(firstPage)

  const revision = $derived(changes + (health.status?.attention ?? []).map(({ kind, object }) => kind + (object ?? '')).join())
  const answer = followConditions({}, () => revision)
  const missing = $derived((answer.all ?? []).filter((condition) => condition.not_set_up))
  const conditions = $derived(withoutEffects(answer.all ?? []).filter((condition) => !condition.not_set_up))
</script>

<Card title={t.title}>
  {#if answer.problem}
    <ProblemView problem={answer.problem} />
  {:else if !answer.all}
    <p class="soft">{t.checking}</p>
  {:else if !conditions.length}
    <State tone={missing.length ? 'idle' : 'good'} text={missing.length ? t.incomplete : t.fine} long />
  {:else}
    <Conditions conditions={conditions.slice(0, shown)} link={({ kind, name, tenant }: Condition) => hrefOf(kind, name, tenant)} />
    {#if conditions.length > shown}<Button onclick={() => (shown += nextPage)}>{t.more(conditions.length - shown)}</Button>{/if}
  {/if}
</Card>

<Checklist {missing} />
