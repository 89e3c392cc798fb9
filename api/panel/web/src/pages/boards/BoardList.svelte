<script lang="ts">
  import CreateButton from '$/form/CreateButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import Time from '$/parts/Time.svelte'
  import type { Column } from '$/parts/table'
  import t from '$/texts/en/boards'
  import { answerOf } from './board'

  const boards = follow('board')
  const nodes = follow('node')

  const rows = $derived(boards.items.map((board) => ({ board, said: nodes.get(board.name)?.board })))
  type Row = (typeof rows)[number]

  const columns: Column<Row>[] = [
    { id: 'node', title: t.node, value: ({ board }) => board.name },
    { id: 'answer', title: t.answer, value: ({ said }) => answerOf(said).text, cell: answer, width: 200 },
    { id: 'asked', title: t.asked, value: ({ said }) => said?.at, cell: asked, width: 120, minor: true },
    { id: 'address', title: t.address, value: ({ board }) => board.address, minor: true },
    { id: 'driver', title: t.driver, value: ({ board }) => t.drivers[board.driver] ?? board.driver, width: 100, minor: true },
    { id: 'used', title: t.usedBy, value: ({ board }) => (board.manual ? t.people : t.failover), width: 180, minor: true },
    { id: 'description', title: t.description, value: ({ board }) => board.description, minor: true, hidden: true },
  ]
</script>

{#snippet answer({ said }: Row)}<State {...answerOf(said)} />{/snippet}
{#snippet asked({ said }: Row)}{#if said?.at}<Time at={said.at} />{/if}{/snippet}

<Page title={t.title} fill>
  {#snippet about()}{t.about}{/snippet}
  {#snippet actions()}<CreateButton kind="board" />{/snippet}
  {#if boards.problem}<ProblemView problem={boards.problem} retry={() => boards.read()} />{/if}
  <Table name="boards" label={t.title} {rows} {columns} loaded={boards.loaded} keyOf={({ board }) => board.name} href={({ board }) => `/boards/${board.name}`}>
    {#snippet empty()}<p>{t.none}</p><CreateButton kind="board" look="plain" />{/snippet}
  </Table>
</Page>
