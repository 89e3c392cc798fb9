<script lang="ts">
  import type { Objects } from '$/api/client'
  import CreateButton from '$/form/CreateButton.svelte'
  import RowButtons from '$/form/RowButtons.svelte'
  import { money } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import Card from '$/parts/Card.svelte'
  import Meter from '$/parts/Meter.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import t from '$/texts/en/cost'

  let { scope }: { scope: string } = $props()

  const budgets = follow('budget')
  const status = polled<Objects['BudgetStatus'][]>(
    () => `/v1/cost/budgets?${scope}`,
    () => budgets.items,
  )
</script>

{#if status.problem}<ProblemView problem={status.problem} />{/if}
<Card title={t.tabs.budgets}>
  {#snippet more()}
    <CreateButton kind="budget" look="plain" />
  {/snippet}
  {#each status.now ?? [] as one (`${one.tenant}/${one.name}`)}
    {const budget = $derived(budgets.items.find(({ tenant, name }) => tenant === one.tenant && name === one.name))}
    <div>
      <Meter
        label="{one.tenant}/{one.name}"
        used={one.percent}
        whole={100}
        text={t.budget(money(one.spent), money(one.forecast), money(one.month, one.currency))}
      />
      {#if budget}<span><RowButtons kind="budget" object={budget} /></span>{/if}
    </div>
  {:else}
    <p class="soft">{t.noBudgets}</p>
  {/each}
</Card>

<style>
  div {
    display: grid;
    grid-template-columns: 1fr auto;
    align-items: center;
    gap: var(--space-4);
    padding: var(--space-2) 0;
  }
</style>
