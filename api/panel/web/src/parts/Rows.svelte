<script lang="ts" module>
  import type { IconName } from './icons'
  import type { Tone } from './tone'

  /** Cell is a text, which may lead somewhere, or what can be done with the row. */
  export interface Cell {
    text?: string | number
    href?: string
    tone?: Tone // shows the text as a state
    acts?: { icon: IconName; label: string; reason?: string; run: () => void }[]
  }
</script>

<script lang="ts">
  import Button from './Button.svelte'
  import State from './State.svelte'

  // A short table; Table is for lists of objects. A column without a head is for what can be done.
  let { heads, rows, empty, label }: { heads: string[]; rows: Cell[][]; empty: string; label?: string } = $props()
</script>

{#if rows.length}
  <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
  <div class="scroll" role="region" aria-label={label ?? heads[0]} tabindex="0">
    <table>
      <thead><tr>{#each heads as head (head)}{#if head}<th scope="col">{head}</th>{:else}<td class={{ acts: rows[0]?.at(-1)?.acts }}></td>{/if}{/each}</tr></thead>
      <tbody>
        {#each rows as row, i (i)}
          <tr>
            {#each row as cell, c (c)}
              {#if cell.acts}
                <td class="acts">{#each cell.acts as act (act.label)}<Button look="quiet" icon={act.icon} label={act.label} reason={act.reason} onclick={act.run} />{/each}</td>
              {:else if cell.tone}
                <td><State tone={cell.tone} text={String(cell.text)} /></td>
              {:else}
                <td>{#if cell.href}<a href={cell.href}>{cell.text}</a>{:else}{cell.text || '–'}{/if}</td>
              {/if}
            {/each}
          </tr>
        {/each}
      </tbody>
    </table>
  </div>
{:else}
  <p class="soft">{empty}</p>
{/if}

<style>
  .scroll {
    position: relative; /* keeps the hidden texts of buttons from widening the page */
    overflow-x: auto;
  }
  table {
    width: 100%;
    border-spacing: 0;
  }
  th,
  td {
    height: var(--row);
    padding: 0 var(--space-4) 0 0;
    border-bottom: 1px solid var(--line);
    text-align: left;
    white-space: nowrap;
  }
  th {
    color: var(--text-soft);
    font-size: var(--type-small);
    font-weight: 500;
  }
  .acts {
    position: sticky; /* stays in view while a narrow screen scrolls the row */
    right: 0;
    background: var(--surface);
    padding: 0;
    text-align: right;
  }
  tbody tr:last-child td {
    border-bottom: 0;
  }
</style>
