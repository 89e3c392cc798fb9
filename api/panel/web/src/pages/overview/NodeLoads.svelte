<script lang="ts">
  import { percent } from '$/format'
  import { openMenu } from '$/frame/contextmenu.svelte'
  import { stateOf } from '$/pages/nodes/node'
  import { nodeMenu } from '$/pages/nodes/menu'
  import Card from '$/parts/Card.svelte'
  import Meter from '$/parts/Meter.svelte'
  import State from '$/parts/State.svelte'
  import t from '$/texts/en/overview'
  import type { Load, Share } from './summary'

  let { shares, load }: { shares?: Share[]; load?: Load } = $props()

  const shownMax = 8
  const isWell = ({ node }: Share): number => Number(stateOf(node).tone === 'good')
  const cpuOf = ({ node }: Share): number => load?.nodes.get(node.name)?.now.cpu_percent ?? 0
  // If not all fit, those with a problem and the busiest are shown.
  const shown = $derived.by(() => {
    const first = new Set(shares?.toSorted((a, b) => isWell(a) - isWell(b) || cpuOf(b) - cpuOf(a)).slice(0, shownMax))
    return shares?.filter((share) => first.has(share)) ?? []
  })
</script>

{#snippet bar(label: string, used: number, whole: number)}
  {const text = $derived(percent(used, whole))}
  <td><div><Meter bare {label} {used} {whole} {text} /><small class="number soft">{text}</small></div></td>
{/snippet}

<Card title={t.nodes}>
  {#snippet more()}{#if shares && shares.length > shownMax}<a href="/nodes">{t.allNodes(shares.length)}</a>{/if}{/snippet}
  {#if shares}
    <table>
      <thead><tr><td></td><th>{t.measures.cpu}</th><th>{t.measures.memory}</th><th class="count">{t.vmsHead}</th></tr></thead>
      <tbody>
        {#each shown as { node, vms } (node.name)}
          {const state = $derived(stateOf(node))}
          {const measured = $derived(load?.nodes.get(node.name))}
          <tr oncontextmenu={(event) => openMenu(event, node.name, nodeMenu(node))}>
            <th scope="row"><a href="/nodes/{node.name}"><State tone={state.tone} text={node.name} title={state.text} /></a></th>
            {#if measured && state.tone !== 'bad'}
              {@render bar(`${node.name} ${t.measures.cpu}`, measured.now.cpu_percent, 100)}
              {@render bar(`${node.name} ${t.measures.memory}`, measured.now.memory_used_bytes, measured.memory_bytes)}
            {:else}
              <td colspan="2" class="soft">{state.text}</td>
            {/if}
            <td class="count number">{vms}</td>
          </tr>
        {/each}
      </tbody>
    </table>
  {:else}
    <p class="soft">{t.gauges.loading}</p>
  {/if}
</Card>

<style>
  table {
    width: 100%;
    border-spacing: 0;
    table-layout: fixed;
  }
  th {
    padding: 0;
    font-weight: 500;
    text-align: left;
    overflow: hidden;
  }
  thead {
    color: var(--text-soft);
    font-size: var(--type-small);
  }
  tbody tr {
    height: 32px;
  }
  tbody a {
    color: var(--text);
  }
  div {
    display: grid;
    grid-template-columns: 1fr 42px;
    align-items: center;
    gap: 6px;
  }
  .count {
    width: 32px;
    text-align: right;
  }
</style>
