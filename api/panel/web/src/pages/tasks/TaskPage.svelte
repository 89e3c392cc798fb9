<script lang="ts">
  import { untrack } from 'svelte'
  import { Problem } from '$/api/client'
  import { duration, moment } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Ref from '$/pages/Ref.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Time from '$/parts/Time.svelte'
  import Why from '$/parts/Why.svelte'
  import { actorOf } from '$/parts/actor'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/tasks'
  import TaskLog from './TaskLog.svelte'
  import { argsOf, cancelTasks, ended, secondsOf, stateOf, toneOf } from './task'
  import { titleOf } from './title'

  let { name, tab = '' }: { name: string; tab?: string } = $props()

  const tasks = follow('task', untrack(() => `search=${name}`))
  const task = $derived(tasks.get(name))
  const title = $derived(task ? titleOf(task) : name)
  const seconds = $derived(task && secondsOf(task))

  const reason = $derived.by(() => {
    if (task?.cancel) return t.cancelling
    return refusal('cancel', 'task', task?.tenant, name)
  })
</script>

{#if task}
  <Page {title} above={{ title: t.title, href: '/tasks' }} base="/tasks/{name}" tabs={[{ id: '', title: t.tabs.overview }, { id: 'why', title: t.tabs.why }]}>
    {#snippet state()}<State tone={toneOf(task)} text={stateOf(task)} />{/snippet}
    {#snippet actions()}{#if !ended(task)}<Button icon="close" {reason} onclick={() => cancelTasks([task])}>{t.cancel}</Button>{/if}{/snippet}

    {#if tab === 'why'}
      <Card><Why kind="task" {name} /></Card>
    {:else}
      {#if task.error}<ProblemView problem={new Problem(task.error)} />{/if}
      {#if !ended(task)}
        <Card title={task.cancel ? t.cancelling : (task.step || t.states[task.state])}>
          <div class="progress">
            <progress max="100" value={task.state === 'running' && !task.percent ? undefined : (task.percent ?? 0)} aria-label={t.progress}></progress>
            {#if task.percent}<span class="number">{task.percent} %</span>{/if}
          </div>
        </Card>
      {/if}
      <div class="sides">
        <Card>
          <Facts
            facts={[
              { name: t.object, show: object, hidden: !task.object },
              { name: t.by, value: actorOf(task.by) },
              { name: t.node, value: task.node || t.leader, hidden: task.state === 'pending' },
              { name: t.asked, value: moment(task.created_at) },
              { name: t.started, value: moment(task.started_at), hidden: seconds === undefined },
              { name: t.ended, value: moment(task.ended_at), hidden: !ended(task) },
              { name: t.took, value: duration(seconds ?? 0), hidden: seconds === undefined },
              { name: t.attempt, value: task.attempt, hidden: (task.attempt ?? 0) < 2 },
              { name: t.again, show: again, hidden: ended(task) || !task.not_before || moment(task.not_before) === '–' },
              { name: t.deadline, value: moment(task.deadline), hidden: ended(task) },
              { name: t.args, value: argsOf(task), hidden: !task.args },
            ]}
          />
        </Card>
        <Card title={t.log}><TaskLog {name} /></Card>
      </div>
    {/if}
  </Page>
  {#snippet object()}<Ref kind={task.kind ?? ''} key={task.object ?? ''} />{/snippet}
  {#snippet again()}<Time at={task.not_before} />{/snippet}
{:else if tasks.loaded}
  <Page title={t.gone} above={{ title: t.title, href: '/tasks' }}><p class="soft">{t.goneHint}</p></Page>
{/if}

<style>
  .sides {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 420px), 1fr));
    align-items: start;
    gap: var(--space-4);
  }
  .progress {
    display: flex;
    align-items: center;
    gap: var(--space-3);
  }
  progress {
    flex: 1;
    height: 8px;
    accent-color: var(--accent);
  }
</style>
