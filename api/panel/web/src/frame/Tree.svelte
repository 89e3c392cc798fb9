<script lang="ts">
  import { number, percent } from '$/format'
  import { follow } from '$/live/store.svelte'
  import { nodeMenu } from '$/pages/nodes/menu'
  import { stateOf as nodeState } from '$/pages/nodes/node'
  import { poolMenu } from '$/pages/storage/menu'
  import { spaceOf } from '$/pages/storage/space'
  import { hrefOf, stateText, toneOf } from '$/pages/vms/guest'
  import { followGuests } from '$/pages/vms/guests.svelte'
  import Icon from '$/parts/Icon.svelte'
  import State from '$/parts/State.svelte'
  import type { IconName } from '$/parts/icons'
  import { windowOf } from '$/parts/table'
  import type { Tone } from '$/parts/tone'
  import { route } from '$/route.svelte'
  import { settings } from '$/settings.svelte'
  import texts from '$/texts/en/panel'
  import { isMenuKey, openMenu } from './contextmenu.svelte'
  import { type Group, type Line, groupsOf, keepingTab, linesOf, remember } from './resources'

  const t = texts.tree
  const id = $props.id()
  const height = matchMedia('(pointer: coarse)').matches ? 40 : 26 // px of a line
  const openUpTo = 100 // VMs; with more, groups start collapsed

  const vms = follow('vm')
  const pools = follow('pool')
  const nodes = follow('node')
  const all = followGuests(() => settings.tenant)
  const by = $derived(settings.tree.by)
  const guests = $derived(all.items)
  const groups = $derived.by(() => {
    if (!all.loaded) return []
    if (by !== 'node') return groupsOf(guests, by)
    const storage = { name: t.pools, guests: [], running: 0, pools: pools.items.map(({ name }) => name).sort() }
    return [...groupsOf(guests, by, nodes.items.map(({ name }) => name)), ...(storage.pools.length ? [storage] : [])]
  })
  const nodeOf = (group: Group) => (by === 'node' ? nodes.get(group.name) : undefined)
  const isOpen = (group: Group): boolean => settings.tree.open[`${by}:${group.name}`] ?? guests.length <= openUpTo
  const lines = $derived(linesOf(groups, isOpen))

  let body: HTMLElement
  let scrolled = $state(0)
  let view = $state(600)
  // The cursor names its line, so that it stays there when other lines come or go.
  const keyOf = (line?: Line): string => `${line?.group.name}/${line?.guest?.vm.id ?? line?.pool ?? ''}`
  let cursor = $state('')
  const active = $derived(Math.max(0, lines.findIndex((line) => keyOf(line) === cursor)))
  const part = $derived(windowOf(lines.length, height, scrolled, view))

  function toggle(group: Group): void {
    settings.tree.open = remember(settings.tree.open, `${by}:${group.name}`, !isOpen(group))
  }

  function pageOf({ group, guest, pool }: Line): string | undefined {
    if (guest) return hrefOf(guest.vm)
    if (pool) return `/pools/${pool}`
    return group.pools ? '/storage' : nodeOf(group) && `/nodes/${group.name}`
  }

  async function showMenu(event: MouseEvent | KeyboardEvent, { group, guest, pool }: Line, at: number): Promise<void> {
    const node = nodeOf(group)
    const element = document.getElementById(`${id}-${at}`) ?? body
    cursor = keyOf(lines[at])
    if (guest) {
      if (!event.shiftKey) event.preventDefault() // before the actions have loaded
      const { vmMenu } = await import('$/pages/vms/menu')
      openMenu(event, guest.vm.name, vmMenu(guest), element)
    } else if (pool) openMenu(event, pool, poolMenu(pool), element)
    else if (node) openMenu(event, node.name, nodeMenu(node), element)
  }

  function visit(line: Line): void {
    const { group } = line
    const page = pageOf(line)
    if (page) route.go(keepingTab(page, route.path))
    else if (!group.name) toggle(group)
    else route.go(`/vms?${new URLSearchParams({ q: `"${by === 'label' ? '' : `${by}:`}${group.name}"` })}`)
  }

  function click(event: MouseEvent, line: Line, at: number): void {
    cursor = keyOf(lines[at])
    if ((event.target as Element).closest('.toggle')) toggle(line.group)
    else visit(line)
  }

  function move(to: number): void {
    const at = Math.max(0, Math.min(lines.length - 1, to))
    cursor = keyOf(lines[at])
    body.scrollTop = Math.min(at * height, Math.max(body.scrollTop, (at + 1) * height - view))
  }

  function keys(event: KeyboardEvent): void {
    const line = lines[active]
    if (!line || event.altKey || event.ctrlKey || event.metaKey) return
    const page = Math.floor(view / height)
    const steps: Record<string, number> = { ArrowDown: 1, ArrowUp: -1, PageDown: page, PageUp: -page, Home: -Infinity, End: Infinity }
    const open = isOpen(line.group)
    const leaf = line.guest ?? line.pool
    if (event.key in steps) move(active + steps[event.key]!)
    else if (isMenuKey(event)) void showMenu(event, line, active)
    else if (event.key === 'Enter') visit(line)
    else if (event.key === 'ArrowLeft' && leaf) move(active - line.position)
    else if (!leaf && [' ', open ? 'ArrowLeft' : 'ArrowRight'].includes(event.key)) toggle(line.group)
    else if (!leaf && event.key === 'ArrowRight') move(active + 1)
    else return
    event.preventDefault()
  }
</script>

{#snippet symbol(name: IconName, tone: Tone, title?: string)}
  <span class="symbol soft" {title}><Icon {name} /><State {tone} text="" /></span>
{/snippet}

<div class="tree">
  <select class="plain" aria-label={t.by} bind:value={settings.tree.by}>
    {#each Object.entries(t.groupings) as [value, label] (value)}<option {value}>{label}</option>{/each}
  </select>
  {#if !lines.length}<p class="soft">{all.loaded ? (vms.problem?.message ?? t.empty) : texts.loading}</p>{/if}
  <div
    class="lines"
    role="tree"
    tabindex="0"
    aria-label={t.title}
    aria-activedescendant={active >= part.from && active < part.to ? `${id}-${active}` : undefined}
    bind:this={body}
    bind:clientHeight={view}
    onscroll={() => (scrolled = body.scrollTop)}
    onkeydown={keys}
  >
    <div role="none" style:height="{lines.length * height}px" style:padding-top="{part.from * height}px">
      {#each lines.slice(part.from, part.to) as line, i (keyOf(line))}
        {const { group, guest } = $derived(line)}
        {const pool = $derived(pools.get(line.pool ?? ''))}
        {const leaf = $derived(guest ?? pool)}
        {const at = $derived(part.from + i)}
        <!-- svelte-ignore a11y_click_events_have_key_events, a11y_interactive_supports_focus -->
        <div
          id="{id}-{at}"
          role="treeitem"
          class={{ leaf, active: at === active }}
          style:height="{height}px"
          aria-level={leaf ? 2 : 1}
          aria-posinset={line.position}
          aria-setsize={leaf ? (group.pools ?? group.guests).length : groups.length}
          aria-expanded={leaf ? undefined : isOpen(group)}
          aria-selected={`${route.path}/`.startsWith(`${pageOf(line)}/`)}
          onclick={(event) => click(event, line, at)}
          oncontextmenu={(event) => showMenu(event, line, at)}
        >
          {#if guest}
            {@render symbol('vm', toneOf(guest))}
            <span class="text" title="{guest.vm.tenant}/{guest.vm.name}: {stateText(guest)}">{guest.vm.name}</span>
            <span class="unseen">{stateText(guest)}</span>
          {:else if pool}
            {const { tone, total, free, worry } = $derived(spaceOf(pool, nodes.items))}
            {@render symbol('storage', tone)}
            <span class="text" title={worry || pool.name}>{pool.name}</span>
            {#if total}<small class="soft number">{percent(total - free, total)}</small>{/if}
          {:else}
            {const node = $derived(nodeOf(group))}
            <span class="toggle" style:width="{height}px"><Icon name={isOpen(group) ? 'down' : 'right'} size={12} /></span>
            {#if node}{@render symbol('node', nodeState(node).tone, nodeState(node).text)}{:else if by !== 'node'}<Icon name={by} />{/if}
            <strong class="text" title={group.name}>{group.name || t.rest[by]}</strong>
            <small class="soft number" hidden={!!group.pools} title={t.running(group.running, group.guests.length)}>
              {number(group.running)}/{number(group.guests.length)}
            </small>
          {/if}
        </div>
      {/each}
    </div>
  </div>
</div>

<style>
  .tree {
    display: flex;
    flex-direction: column;
    width: clamp(160px, 12.5vw, 240px);
    border-left: 1px solid var(--line);
  }
  @media (max-width: 1239px) {
    .tree {
      flex: 1 0 0;
      width: 190px;
      min-height: 240px;
      border-top: 1px solid var(--line);
      border-left: 0;
    }
  }
  select,
  p {
    flex: none;
    margin: var(--space-2);
  }
  .lines {
    flex: 1;
    margin: 0 var(--space-1);
    outline: none;
    overflow-y: auto;
    overflow-anchor: none;
  }
  [role='treeitem'] {
    position: relative;
    display: flex;
    align-items: center;
    gap: 6px;
    padding-right: var(--space-2);
    border-radius: var(--radius);
    cursor: pointer;
  }
  [role='treeitem']:hover {
    background: var(--hover);
  }
  [role='treeitem'][aria-selected='true'] {
    background: var(--chosen);
  }
  .lines:focus-visible .active {
    outline: 2px solid var(--accent);
    outline-offset: -2px;
  }
  .leaf {
    padding-left: 32px;
  }
  .symbol {
    position: relative;
    margin-right: 2px;
  }
  .symbol :global(.state) {
    position: absolute;
    right: -4px;
    bottom: -2px;
    padding: 1px;
    border-radius: 50%;
    background: var(--sunk);
  }
  .toggle {
    display: grid;
    flex: none;
    place-content: center;
    height: 100%;
    margin-right: -6px;
  }
  .text {
    flex: 1;
    white-space: nowrap;
    text-overflow: ellipsis;
    overflow: hidden;
  }
  strong {
    font-weight: 500;
  }
</style>
