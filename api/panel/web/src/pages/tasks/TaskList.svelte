<script lang="ts">
  import { duration } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Ref from '$/pages/Ref.svelte'
  import Button from '$/parts/Button.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import Time from '$/parts/Time.svelte'
  import { actorOf } from '$/parts/actor'
  import type { Column } from '$/parts/table'
  import { refusal } from '$/session/can.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/tasks'
  import { cancelTasks, ended, noteOf, secondsOf, stateOf, toneOf } from './task'
  import { titleOf } from './title'

  type Task = (typeof tasks.items)[number]
  const tasks = follow('task')
  const rows = $derived(settings.tenant ? tasks.items.filter((task) => !task.tenant || task.tenant === settings.tenant) : tasks.items)

  const columns: Column<Task>[] = [
    { id: 'task', title: t.what, value: titleOf },
    { id: 'object', title: t.object, value: (task) => task.object?.split('/').pop(), cell: object },
    { id: 'state', title: t.state, value: stateOf, cell: state, width: 130 },
    { id: 'step', title: t.step, value: noteOf, cell: step, minor: true },
    { id: 'node', title: t.node, value: (task) => task.node, width: 100, minor: true },
    { id: 'by', title: t.by, value: (task) => actorOf(task.by), width: 110, minor: true },
    { id: 'took', title: t.took, value: (task) => secondsOf(task), cell: took, width: 90, end: true, minor: true },
    { id: 'asked', title: t.asked, value: (task) => new Date(task.created_at ?? 0).getTime(), cell: asked, width: 110, minor: true },
  ]
  const textOf = (task: Task): string => `${task.name} verb:${task.verb} state:${task.state} node:${task.node ?? ''}`
</script>

{#snippet object(task: Task)}{#if task.object}<Ref kind={task.kind ?? ''} key={task.object} />{/if}{/snippet}
{#snippet state(task: Task)}
  <State tone={toneOf(task)} text={task.state === 'running' && task.percent ? `${stateOf(task)} ${task.percent} %` : stateOf(task)} />
{/snippet}
{#snippet step(task: Task)}<span class="soft" title={task.error?.message}>{noteOf(task)}</span>{/snippet}
{#snippet took(task: Task)}{const seconds = $derived(secondsOf(task))}{seconds === undefined ? '' : duration(seconds)}{/snippet}
{#snippet asked(task: Task)}<Time at={task.created_at} />{/snippet}

<Page title={t.title} fill>
  {#if tasks.problem}<ProblemView problem={tasks.problem} retry={() => tasks.read()} />{/if}
  <Table name="tasks" label={t.title} {rows} {columns} {textOf} order="-asked" loaded={tasks.loaded} keyOf={(task) => task.name} href={(task) => `/tasks/${task.name}`}>
    {#snippet empty()}<p>{t.none}</p>{/snippet}
    {#snippet bulk(chosen, clear)}
      {const open = $derived(chosen.filter((task) => !ended(task)))}
      <Button icon="close" reason={open.length ? refusal('cancel', 'task') : t.ended_} onclick={() => cancelTasks(open, clear)}>{t.cancelMany(Math.max(1, open.length))}</Button>
    {/snippet}
  </Table>
</Page>
