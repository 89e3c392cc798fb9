<script lang="ts">
  import Findings from '$/health/Findings.svelte'
  import { useAttention } from '$/health/attention.svelte'
  import { type Finding, subjectOf } from '$/health/finding'
  import { follow } from '$/live/store.svelte'
  import { unresolved } from '$/live/tasks'
  import { type Proposal, stepsOf } from '$/pages/runbooks/proposal'
  import Card from '$/parts/Card.svelte'
  import Icon from '$/parts/Icon.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import t from '$/texts/en/health'
  import Checklist from './Checklist.svelte'
  import { failedTasks } from './summary'

  // covered selects the findings that the card of an incident shows.
  let { covered, hasVMs }: { covered: (finding: Finding) => boolean; hasVMs: boolean } = $props()

  const attention = useAttention()
  const tasks = follow('task', unresolved)
  const proposals = follow('proposal')

  function fromProposal(proposal: Proposal): Finding {
    const source = { kind: 'proposal', name: proposal.name, label: t.review }
    return { ...subjectOf(proposal.kind, proposal.object), level: 'notice', title: t.proposal, reason: stepsOf(proposal), source }
  }

  function fromTask({ name, text }: { name: string; text: string }): Finding {
    const task = tasks.get(name)
    const source = { kind: 'task', name, label: t.openTask }
    return { ...subjectOf(task?.kind, task?.object), level: 'notice', title: t.failedTask, reason: text, source }
  }

  const findings = $derived([
    ...attention.findings.filter((finding) => !covered(finding)),
    ...proposals.items.filter((proposal) => proposal.state === 'pending').map(fromProposal),
    ...failedTasks(tasks.items).map(fromTask),
  ])
</script>

<Card title={t.title}>
  {#if attention.problem}
    <ProblemView problem={attention.problem} />
  {:else if !attention.loaded}
    <p class="calm soft">{t.checking}</p>
  {:else if findings.length}
    <Findings {findings} />
  {:else if attention.findings.length}
    <p class="soft">{t.onlyIncidents}</p>
  {:else if attention.missing.length}
    <p class="soft">{t.incomplete}</p>
  {:else}
    <p class="calm"><span><Icon name="check" size={28} /></span>{t.fine}</p>
  {/if}
  <Checklist />
  {#if hasVMs}<p class="attacked soft">{t.attacked} <a href="/ransomware">{t.remedies.ransomware}</a></p>{/if}
</Card>

<style>
  .calm {
    display: grid;
    place-content: center;
    justify-items: center;
    gap: var(--space-3);
    min-height: 200px;
  }
  .attacked {
    margin-top: var(--space-3);
    font-size: var(--type-small);
  }
  a {
    text-decoration: underline;
  }
  span {
    padding: var(--space-3);
    border-radius: 50%;
    background: var(--good-soft);
    color: var(--good);
  }
</style>
