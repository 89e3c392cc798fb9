<script lang="ts">
  import { plainError } from '$/act/wording'
  import type { Objects } from '$/api/client'
  import { polled } from '$/live/polled.svelte'
  import { hrefOf } from '$/pages/registry'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import t from '$/texts/en/diagnosis'
  import Advice from './Advice.svelte'
  import AskModel from './AskModel.svelte'
  import FactList from './FactList.svelte'
  import ProposalCard from './ProposalCard.svelte'
  import type { Proposal } from './proposal'

  // A change of `revision` repeats the diagnosis.
  let { kind, name, tenant, revision }: { kind: string; name: string; tenant?: string; revision?: string } = $props()

  let refreshes = $state(0)
  const round = $derived(`${revision} ${refreshes}`)
  const path = $derived(`/v1/diagnose/${kind}/${name}${tenant ? `?tenant=${tenant}` : ''}`)
  const answer = polled<Objects['Diagnosis']>(
    () => path,
    () => round,
  )
  const diagnosis = $derived(answer.now)

  function related(proposal: Proposal): boolean {
    if (proposal.name === diagnosis?.proposal) return true
    return kind === 'alert' ? proposal.alert === name : proposal.kind === kind && proposal.object === diagnosis?.key
  }
</script>

<ProposalCard title={t.proposals} filter={related} />

<Card title={t.title}>
  {#snippet more()}<Button look="quiet" icon="restart" label={t.refresh} onclick={() => refreshes++} />{/snippet}
  {#if answer.problem}
    <ProblemView problem={answer.problem} />
  {:else if diagnosis}
    {#if !diagnosis.facts?.some((fact) => fact.text === diagnosis.summary)}<p>{plainError(diagnosis.summary)}</p>{/if}
    {#if diagnosis.stale}<p><State tone="warn" text={t.stale} long /></p>{/if}
    {#if diagnosis.missing?.length}<p><State tone="warn" text={t.missing(diagnosis.missing)} long /></p>{/if}
    <FactList facts={diagnosis.facts ?? []} subject={diagnosis.key} />
  {:else}
    <p class="soft" role="status">{t.loading}</p>
  {/if}
</Card>

{#if diagnosis?.runbook}
  {const href = $derived(hrefOf('runbook', diagnosis.runbook))}
  <Card title={t.runbook(diagnosis.runbook)}>
    {#snippet more()}<a {href}>{t.openRunbook}</a>{/snippet}
    <Advice text={diagnosis.advice ?? t.noAdvice} />
  </Card>
{/if}

{#if diagnosis?.model_available}<AskModel {kind} {name} {tenant} />{/if}

<style>
  p {
    margin-bottom: var(--space-2);
    overflow-wrap: anywhere;
  }
</style>
