<script lang="ts">
  import State from '$/parts/State.svelte'
  import texts from '$/texts/en/plans'
  import { type Move, shortKey } from './plan'
  import { plain } from './wording'

  let { moves }: { moves: Move[] } = $props()

  const t = texts.moves
</script>

<table aria-label={t.title}>
  <thead><tr>{#each t.heads as head (head)}<th scope="col" class="soft">{head}</th>{/each}</tr></thead>
  <tbody>
    {#each moves as { vm, node, notes }, i (i)}
      <tr>
        <th scope="row">{shortKey(vm)}</th>
        <td><State tone={node ? 'good' : 'bad'} text={node || t.none} /></td>
        <td class="soft">{plain(notes.join('; '))}</td>
      </tr>
    {/each}
  </tbody>
</table>

<style>
  table {
    width: 100%;
    margin-bottom: var(--space-2);
    border-spacing: 0;
  }
  th,
  td {
    padding: 6px var(--space-3) 6px 0;
    border-bottom: 1px solid var(--line);
    text-align: left;
  }
  th {
    min-width: 6em;
    font-weight: 500;
  }
  .soft {
    font-size: var(--type-small);
  }
</style>
