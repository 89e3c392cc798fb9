<script lang="ts">
  import CreateButton from '$/form/CreateButton.svelte'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import { matchText } from '$/pages/alerts/alert'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import type { Column } from '$/parts/table'
  import t from '$/texts/en/runbooks'
  import ProposalTable from './ProposalTable.svelte'
  import { isActive } from './proposal'
  import { type Runbook, modeOf } from './runbook'

  let { tab = '' }: { tab?: string } = $props()

  const stored = follow('runbook')
  const proposals = follow('proposal')
  const runbooks = polled<Runbook[]>(
    () => (tab === 'proposals' ? undefined : '/v1/runbook-status'),
    () => stored.items,
  )
  const tabs = $derived([
    { id: '', title: t.title },
    { id: 'proposals', title: t.proposals, count: proposals.items.filter(isActive).length || undefined },
  ])

  const columns: Column<Runbook>[] = [
    { id: 'name', title: t.name, value: (runbook) => runbook.name },
    { id: 'mode', title: t.mode, value: (runbook) => modeOf(runbook).text, cell: mode, width: 150 },
    { id: 'source', title: t.source, value: (runbook) => (runbook.built_in ? t.builtIn : t.custom), width: 110, minor: true },
    { id: 'match', title: t.match, value: matchText, minor: true },
    { id: 'steps', title: t.steps, value: (runbook) => runbook.steps?.map((step) => step.name).join(', '), minor: true },
  ]
</script>

{#snippet mode(runbook: Runbook)}<State {...modeOf(runbook)} />{/snippet}

<Page title={t.title} base="/runbooks" {tabs} fill>
  {#snippet about()}{t.about}{/snippet}
  {#snippet actions()}<CreateButton kind="runbook" />{/snippet}
  {#if tab === 'proposals'}
    <ProposalTable />
  {:else if runbooks.problem}
    <ProblemView problem={runbooks.problem} />
  {:else}
    <Table
      name="runbooks"
      label={t.title}
      rows={runbooks.now ?? []}
      {columns}
      order="-source"
      loaded={!!runbooks.now}
      keyOf={(runbook) => runbook.name}
      href={(runbook) => `/runbook/${runbook.name}`}
    />
  {/if}
</Page>
