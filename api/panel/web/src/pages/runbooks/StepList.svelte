<script lang="ts">
  import PlanView from '$/act/PlanView.svelte'
  import type { Objects } from '$/api/client'
  import { objectCell } from '$/pages/alerts/alert'
  import { hrefOf } from '$/pages/registry'
  import State from '$/parts/State.svelte'
  import Time from '$/parts/Time.svelte'
  import t from '$/texts/en/runbooks'
  import { type Proposal, stateOf } from './proposal'

  let { proposal, plans }: { proposal: Proposal; plans?: Objects['StepPlan'][] | null } = $props()
</script>

<ol>
  {#each proposal.steps ?? [] as step, i (step.name)}
    {const planned = $derived(plans?.find((one) => one.step === step.name))}
    <li>
      <div class="line">
        <span class="summary"><strong>{i + 1}. {step.name}:</strong> {step.summary}</span>
        {#if step.job}<a href={objectCell('job', step.job).href}>{t.job}</a>{/if}
        {#if step.task}<a href={hrefOf('task', step.task)}>{t.task}</a>{/if}
        {#if step.index}<a href="/audit/{step.index}">{t.auditRecord}</a>{/if}
        {#if step.started_at}<span class="soft"><Time at={step.ended_at ?? step.started_at} /></span>{/if}
        {#if step.state !== 'pending'}<State {...stateOf(step.changes?.every((change) => change.undone) ? 'undone' : step.state)} />
        {:else if proposal.started_at}<State tone="idle" text={t.notStarted} />{/if}
      </div>
      {#if step.reason}<p>{step.reason}</p>{/if}
      {#each step.warnings ?? [] as warning, w (w)}<State tone="warn" text={warning} long />{/each}
      {#if planned?.error}<State tone="bad" text={planned.error} long />{/if}
      {#if planned?.plan}<div class="plan"><PlanView plans={[planned.plan]} /></div>{/if}
    </li>
  {:else}
    <li class="soft">{t.unplanned}</li>
  {/each}
</ol>

<style>
  li {
    overflow-wrap: anywhere;
  }
  li + li {
    margin-top: var(--space-3);
    padding-top: var(--space-3);
    border-top: 1px solid var(--line);
  }
  li,
  .plan {
    display: grid;
    gap: var(--space-2);
  }
  .plan {
    padding-left: var(--space-3);
    border-left: 2px solid var(--line);
  }
  .line {
    display: flex;
    flex-wrap: wrap;
    gap: var(--space-1) var(--space-4);
  }
  .summary {
    margin-right: auto;
  }
</style>
