<script lang="ts">
  import { plainError } from '$/act/wording'
  import type { Objects } from '$/api/client'
  import State from '$/parts/State.svelte'
  import Time from '$/parts/Time.svelte'
  import t from '$/texts/en/tasks'
  import { ended, noteOf, retries, toneOf } from './task'
  import { titleOf } from './title'

  // Tasks in short, with how far they are.
  let { tasks, object = true, empty }: { tasks: Objects['Task'][]; object?: boolean; empty: string } = $props()
</script>

{#if !tasks.length}<p class="soft">{empty}</p>{/if}
<ul>
  {#each tasks as task (task.name)}
    <li>
      <State tone={toneOf(task)} text="" />
      <a href="/tasks/{task.name}">{titleOf(task)}{#if object && task.object}<strong> {task.object.split('/').pop()}</strong>{/if}</a>
      <span class="soft" title={task.error?.message}>
        {#if retries(task)}{t.retrying}: {noteOf(task)}
        {:else if ended(task)}{task.error ? plainError(task.error.message_hint ?? task.error.message) : t.states[task.state]}
        {:else}{task.step || t.states[task.state]}{/if}
      </span>
      {#if ended(task)}
        <span class="soft"><Time at={task.ended_at} /></span>
      {:else}
        <span class="number soft">{#if task.percent}{task.percent} %{/if}</span>
        <progress max="100" value={task.state === 'running' && !task.percent ? undefined : (task.percent ?? 0)} aria-label={t.progress}></progress>
      {/if}
    </li>
  {/each}
</ul>

<style>
  li {
    display: grid;
    grid-template-columns: auto minmax(0, auto) minmax(0, 1fr) auto auto;
    align-items: center;
    gap: var(--space-2);
    min-height: 30px;
  }
  li > .soft:nth-child(3) {
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  li > :nth-child(4):last-child {
    grid-column-end: -1; /* where others have how far they are */
  }
  progress {
    width: 90px;
    height: 6px;
    accent-color: var(--accent);
  }
  @media (max-width: 720px) {
    li {
      grid-template-columns: auto minmax(0, 1fr) auto auto;
      row-gap: 0;
      padding: 4px 0;
    }
    li > .soft:nth-child(3) {
      grid-area: 2 / 2 / auto / -1; /* what became of it stands below */
      white-space: normal;
    }
  }
</style>
