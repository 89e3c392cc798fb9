<script lang="ts">
  import type { Objects } from '$/api/client'
  import { duration, localTimes, moment } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import { objectCell } from '$/pages/alerts/alert'
  import { hrefOf, listOf } from '$/pages/registry'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import { actorOf } from '$/parts/actor'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/runbooks'
  import Advice from './Advice.svelte'
  import FactList from './FactList.svelte'
  import GeneratedText from './GeneratedText.svelte'
  import StepList from './StepList.svelte'
  import { type Proposal, approve, isActive, objectOf, reject, sourceOf, stateOf, undo } from './proposal'

  let { name, tab = '' }: { name: string; tab?: string } = $props()

  const proposals = follow('proposal')
  const revision = $derived(proposals.get(name)?.modified)
  let retries = $state(0)
  const answer = polled<Objects['ProposalDetail']>(
    () => (revision ? `/v1/proposals/${name}/detail` : undefined),
    () => retries,
  )
  const detail = $derived(answer.now)
  // The evidence never changes, but plans and obstacles belong to one revision.
  const current = $derived(detail?.modified === revision ? detail : undefined)
  const denied = $derived(refusal('execute', 'proposal', undefined, name))
  const above = { title: t.proposals, href: listOf('proposal') }

  function verificationOf({ alert, verify }: Proposal): string {
    const check = alert ? t.verify(duration((verify.within_ns ?? 0) / 1e9)) : t.noVerify
    return `${check} ${t.otherwise[verify.otherwise || 'keep']}`
  }
</script>

{#snippet status(proposal: Proposal)}<span role="status"><State {...stateOf(proposal.state)} /></span>{/snippet}

<ObjectPage kind="proposal" {name} {tab} {above} object={proposals.get(name)} list={proposals} state={status} fixed>
  {#snippet about(proposal)}{objectOf(proposal)}{#if proposal.reason}: {localTimes(proposal.reason)}{/if}{/snippet}
  {#snippet actions(proposal)}
    {#if current?.can_undo}<Button icon="history" reason={denied} onclick={() => undo(proposal)}>{t.undo.verb}</Button>{/if}
    {#if isActive(proposal)}<Button icon="close" reason={denied} onclick={() => reject(proposal)}>{t.reject.verb}</Button>{/if}
    {#if proposal.state === 'pending'}
      {const reason = $derived(denied ?? (current ? current.obstacle : t.loading))}
      <Button icon="check" look="primary" {reason} onclick={() => approve(proposal)}>{t.approve.verb}</Button>
    {/if}
  {/snippet}
  {#snippet children(proposal)}
    {#snippet object()}<a href={objectCell(proposal.kind, proposal.object).href}>{objectOf(proposal)}</a>{/snippet}
    {#snippet alert()}<a href={hrefOf('alert', proposal.alert!)}>{proposal.alert}</a>{/snippet}
    {#snippet runbook()}<a href={hrefOf('runbook', proposal.runbook!)}>{sourceOf(proposal)}</a>{/snippet}
    {#if answer.problem}<ProblemView problem={answer.problem} retry={() => retries++} />{/if}
    {#if current?.obstacle}<Warnings warnings={[current.obstacle]} />{/if}
    <Card title={t.steps}><StepList {proposal} plans={current?.plans} /></Card>
    {#if detail}
      {const cites = $derived(detail.cites ?? [])}
      {#if detail.summary}
        <Card title={t.explanation}><GeneratedText author={detail.model ?? actorOf(detail.by)} text={detail.summary} {cites} /></Card>
      {/if}
      <Card title={t.evidence}>
        <FactList facts={detail.facts ?? []} subject={detail.object} {cites} />
        {#if detail.hidden_facts}<p class="soft">{t.hiddenFacts(detail.hidden_facts)}</p>
        {:else if !detail.facts?.length}<p class="soft">{t.noEvidence}</p>{/if}
      </Card>
      {#if detail.advice}<Card title={t.advice}><Advice text={detail.advice} /></Card>{/if}
    {/if}
    <Card title={t.details}>
      <Facts
        facts={[
          { name: t.object, show: object },
          { name: t.alert, show: alert, hidden: !proposal.alert },
          { name: t.source, value: sourceOf(proposal), show: proposal.runbook ? runbook : undefined },
          { name: t.verification, value: verificationOf(proposal) },
          { name: t.created, value: moment(proposal.created_at) },
          { name: t.requestedBy, value: actorOf(proposal.by), hidden: !proposal.by },
          { name: proposal.automatic ? t.runsAs : t.approvedBy, value: actorOf(proposal.run_as?.principal), hidden: !proposal.run_as },
          { name: t.ended, value: moment(proposal.ended_at), hidden: !proposal.ended_at },
          { name: t.endedBy, value: actorOf(proposal.ended_by), hidden: !proposal.ended_by },
          { name: t.comment, value: proposal.comment, hidden: !proposal.comment },
          { name: t.revision, value: proposal.modified },
        ]}
      />
    </Card>
  {/snippet}
</ObjectPage>
