<script lang="ts">
  import { act } from '$/act/act.svelte'
  import type { Objects } from '$/api/client'
  import { money } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import FormDialog from '$/parts/FormDialog.svelte'
  import Meter from '$/parts/Meter.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import type { Input } from '$/parts/form'
  import { refusal } from '$/session/can.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/cost'
  import { createBudget, deleteBudget } from './cost'

  let { scope }: { scope: string } = $props()

  const budgets = follow('budget')
  const status = polled<Objects['BudgetStatus'][]>(
    () => `/v1/cost/budgets?${scope}`,
    () => budgets.items,
  )
  const tenant = $derived(settings.tenant || 'default')
  const inputs = $derived<Input[]>([
    { field: 'name', label: t.name, required: true },
    { field: 'tenant', label: t.groups.tenant, required: true, value: tenant },
    { field: 'month', label: t.amount, required: true },
    { field: 'then', label: t.then, type: 'choice', value: 'alert', options: Object.entries(t.thens).map(([value, label]) => ({ value, label })) },
  ])
  let creating = $state(false)
</script>

{#if status.problem}<ProblemView problem={status.problem} />{/if}
<Card title={t.tabs.budgets}>
  {#snippet more()}
    <Button icon="plus" reason={refusal('create', 'budget', tenant)} onclick={() => (creating = true)}>{t.newBudget}</Button>
  {/snippet}
  {#each status.now ?? [] as one (`${one.tenant}/${one.name}`)}
    {@const budget = budgets.items.find(({ tenant, name }) => tenant === one.tenant && name === one.name)}
    <div>
      <Meter
        label="{one.tenant}/{one.name}"
        used={one.percent}
        whole={100}
        text={t.budget(money(one.spent), money(one.forecast), money(one.month, one.currency))}
      />
      <Button
        look="quiet"
        icon="delete"
        label={t.delete}
        reason={refusal('delete', 'budget', one.tenant)}
        onclick={() => budget && act(deleteBudget(budget))}
      />
    </div>
  {:else}
    <p class="soft">{t.noBudgets}</p>
  {/each}
</Card>
{#if creating}<FormDialog title={t.newBudget} {inputs} make={createBudget} close={() => (creating = false)} />{/if}

<style>
  div {
    display: grid;
    grid-template-columns: 1fr auto;
    align-items: center;
    gap: var(--space-4);
    padding: var(--space-2) 0;
  }
</style>
