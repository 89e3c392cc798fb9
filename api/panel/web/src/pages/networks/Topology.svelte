<script lang="ts">
  import { hrefOf } from '$/pages/registry'
  import { route } from '$/route.svelte'
  import t from '$/texts/en/networks'
  import type { Column, Picture } from './topology'

  // Networks are lines from left to right; VMs hang from those that they are plugged into.
  // A local network is a separate segment on each node.
  let { picture, local }: { picture: Picture; local: ReadonlySet<string> } = $props()

  const m = t.map
  const short = (key: string): string => key.replace(/^default\//, '')
  const letters = 18 // of a network's name that are shown
  const left = $derived(30 + 7.5 * Math.min(letters, Math.max(0, ...picture.networks.map((network) => short(network).length)))) // for the names of the networks
  const step = 34 // between two VMs
  const line = 34 // between two networks
  const gap = 20 // between two nodes
  const box = 118 // height of a VM, whose name stands upright

  const groups = $derived.by(() => {
    let x = left
    return picture.nodes.map((node) => {
      const from = x
      const width = Math.max(node.columns.length * step, 64)
      x += width + gap
      const start = from + (width - node.columns.length * step) / 2
      return { ...node, from, width, columns: node.columns.map((column, i) => ({ ...column, x: start + i * step + step / 2 })) }
    })
  })
  const width = $derived((groups.at(-1)?.from ?? left) + (groups.at(-1)?.width ?? 0) + 8)
  const top = $derived(picture.networks.length * line + 16)
  const yOf = (network: string): number => picture.networks.indexOf(network) * line + 18

  function lines(column: Column): string[] {
    return [...column.networks].filter((network) => picture.networks.includes(network))
  }
  function follow(event: MouseEvent, href: string | undefined): void {
    if (!href || event.metaKey || event.ctrlKey) return
    event.preventDefault()
    route.go(href)
  }
  function hrefOfKey(kind: string, key: string): string | undefined {
    const [tenant, name = ''] = key.split('/')
    return hrefOf(kind, name, tenant)
  }
</script>

<!-- svelte-ignore a11y_no_noninteractive_tabindex -->
<div class="scroll" tabindex="0" role="region" aria-label={m.label}>
  <svg {width} height={top + box + 34} viewBox="0 0 {width} {top + box + 34}" role="group" aria-label={m.label}>
    {#each groups as node (node.name)}
      <rect class="node" x={node.from} y={top - 6} width={node.width} height={box + 36} rx="8" />
      <text class="name" x={node.from + node.width / 2} y={top + box + 20} text-anchor="middle">{node.name || m.off}</text>
    {/each}
    {#each picture.networks as network, i (network)}
      {const href = $derived(hrefOfKey('network', network))}
      {#each local.has(network) ? groups : [{ from: left - 8, width: width - left }] as part (part.from)}
        <line class="network series{i % 4}" x1={part.from} x2={part.from + part.width} y1={yOf(network)} y2={yOf(network)} />
      {/each}
      <a {href} onclick={(event) => follow(event, href)}><text x={left - 18} y={yOf(network) + 4} text-anchor="end">{short(network).slice(0, letters)}<title>{network}</title></text></a>
    {/each}
    {#each groups as node (node.name)}
      {#each node.columns as column (column.key)}
        {const plugged = $derived(lines(column))}
        {const href = $derived(column.vm && hrefOf('vm', column.vm.name, column.vm.tenant))}
        {#if plugged.length}<line class="wire" x1={column.x} x2={column.x} y1={Math.min(...plugged.map(yOf))} y2={top} />{/if}
        {#each plugged as network (network)}
          <circle class="series{picture.networks.indexOf(network) % 4}" cx={column.x} cy={yOf(network)} r="5" />
        {/each}
        <a {href} aria-label={m.of(column.label, plugged.map(short).join(', '))} onclick={(event) => follow(event, href)}>
          <rect class={['vm', { off: !node.name }]} x={column.x - 13} y={top} width="26" height={box} rx="5" />
          <text transform="translate({column.x + 4} {top + box - 8}) rotate(-90)">{column.label.slice(0, 15)}</text>
        </a>
      {/each}
    {/each}
  </svg>
</div>

<style>
  .scroll {
    overflow-x: auto;
  }
  svg {
    display: block;
  }
  text {
    fill: var(--text);
    font-size: 12px;
  }
  a:hover text {
    fill: var(--accent);
  }
  .name {
    fill: var(--text-soft);
  }
  .node {
    fill: var(--sunk);
    stroke: var(--line);
  }
  .vm {
    fill: var(--surface);
    stroke: var(--line-strong);
  }
  .off {
    stroke-dasharray: 3 3;
  }
  .network {
    stroke-width: 3;
  }
  .wire {
    stroke: var(--line-strong);
  }
  .series0 {
    fill: var(--series-1);
    stroke: var(--series-1);
  }
  .series1 {
    fill: var(--series-2);
    stroke: var(--series-2);
  }
  .series2 {
    fill: var(--series-3);
    stroke: var(--series-3);
  }
  .series3 {
    fill: var(--series-4);
    stroke: var(--series-4);
  }
</style>
