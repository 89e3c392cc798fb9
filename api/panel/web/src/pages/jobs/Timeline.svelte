<script lang="ts">
  import { localTimes, moment } from '$/format'
  import State from '$/parts/State.svelte'
  import t from '$/texts/en/jobs'
  import { type Run, look, spanOf } from './job'

  let { runs, chosen, choose }: { runs: Run[]; chosen?: number; choose: (number: number) => void } = $props()

  const took = ({ started_at: from, ended_at: to }: Run): number => (from ? Math.max(0, (to ? Date.parse(to) : Date.now()) - Date.parse(from)) : 0)
  const longest = $derived(Math.max(1, ...runs.map(took)))
</script>

{#if runs.length === 0}<p>{t.noRuns}</p>{/if}
<ol>
  {#each runs as run (run.id)}
    <li>
      <button type="button" aria-pressed={run.number === chosen} onclick={() => choose(run.number)}>
        <span>{t.run(run.number)}</span>
        <span>{moment(run.slot)}</span>
        <State {...look(run.state)} />
        <span class="bar"><i class={look(run.state).tone} style:width="{(100 * took(run)) / longest}%"></i></span>
        <span>{run.started_at ? spanOf(took(run)) : ''}</span>
        <span class="reason">{localTimes(run.reason ?? '')}</span>
      </button>
    </li>
  {/each}
</ol>

<style>
  ol {
    margin: 0;
    padding: 0;
    list-style: none;
    overflow-x: auto;
  }
  button {
    display: grid;
    grid-template-columns: 80px 170px 110px minmax(80px, 1fr) 80px minmax(160px, 2fr);
    align-items: center;
    gap: var(--space-3);
    width: 100%;
    min-width: 760px;
    min-height: var(--row);
    padding: 0 var(--space-2);
    border: 0;
    border-radius: var(--radius);
    background: none;
    color: inherit;
    font: inherit;
    text-align: start;
    cursor: pointer;
  }
  button:hover {
    background: var(--hover);
  }
  button[aria-pressed='true'] {
    background: var(--chosen);
  }
  .reason {
    color: var(--text-soft);
  }
  i {
    display: block;
    height: 8px;
    border-radius: 4px;
    background: var(--idle);
  }
  .good {
    background: var(--good);
  }
  .busy {
    background: var(--busy);
  }
  .bad,
  .warn {
    background: var(--bad);
  }
</style>
