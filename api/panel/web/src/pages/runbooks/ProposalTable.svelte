<script lang="ts">
  import { follow } from '$/live/store.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import Time from '$/parts/Time.svelte'
  import type { Column } from '$/parts/table'
  import t from '$/texts/en/runbooks'
  import { type Proposal, objectOf, sourceOf, stateOf, stepsOf } from './proposal'

  const proposals = follow('proposal')

  const columns: Column<Proposal>[] = [
    { id: 'name', title: t.name, value: (proposal) => proposal.name },
    { id: 'state', title: t.state, value: (proposal) => stateOf(proposal.state).text, cell: status, width: 150 },
    { id: 'object', title: t.object, value: objectOf, minor: true },
    { id: 'steps', title: t.steps, value: stepsOf, minor: true },
    { id: 'created', title: t.created, value: (proposal) => proposal.created, cell: created, width: 120, minor: true },
  ]
</script>

{#snippet status(proposal: Proposal)}<State {...stateOf(proposal.state)} />{/snippet}
{#snippet created(proposal: Proposal)}<Time at={proposal.created_at} />{/snippet}

{#if proposals.problem}<ProblemView problem={proposals.problem} retry={() => proposals.read()} />{/if}
<Table
  name="proposals"
  label={t.proposals}
  rows={proposals.items}
  {columns}
  order="-created"
  loaded={proposals.loaded}
  keyOf={(proposal) => proposal.name}
  textOf={(proposal) => `state:${proposal.state} ${sourceOf(proposal)}`}
  href={(proposal) => `/proposal/${proposal.name}`}
>
  {#snippet empty()}<p>{t.noProposals}</p>{/snippet}
</Table>
