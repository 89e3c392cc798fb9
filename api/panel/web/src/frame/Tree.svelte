<script lang="ts">
  import { number } from '$/format'
  import { follow } from '$/live/store.svelte'
  import { stateOf as nodeState } from '$/pages/nodes/node'
  import { Guests, hrefOf, stateText, toneOf } from '$/pages/vms/guest'
  import Icon from '$/parts/Icon.svelte'
  import State from '$/parts/State.svelte'
  import { windowOf } from '$/parts/table'
  import { route } from '$/route.svelte'
  import { settings } from '$/settings.svelte'
  import texts from '$/texts/en/panel'
  import { type Group, type Line, groupsOf, linesOf, remember } from './resources'

  const t = texts.tree
  const id = $props.id()
  const height = matchMedia('(pointer: coarse)').matches ? 40 : 26 // px of a line
  const openUpTo = 100 // VMs; with more, groups start collapsed

  const vms = follow('vm')
  const instances = follow('instance')
  const nodes = follow('node')
  const joined = new Guests()
  const by = $derived(settings.tree.by)
  const guests = $derived(joined.join(vms.items, (vm) => instances.get(vm), settings.tenant))
  const groups = $derived(groupsOf(guests, by, by === 'node' ? nodes.items.map((node) => node.name) : []))
  const isOpen = (group: Group): boolean => settings.tree.open[`${by}:${group.name}`] ?? guests.length <= openUpTo
  const lines = $derived(linesOf(groups, isOpen))

  let body: HTMLElement
  let scrolled = $state(0)
  let view = $state(600)
  let cursor = $state(0)
  const active = $derived(Math.min(cursor, lines.length - 1))
  const part = $derived(windowOf(lines.length, height, scrolled, view))

  function toggle(group: Group): void {
    settings.tree.open = remember(settings.tree.open, `${by}:${group.name}`, !isOpen(group))
  }

  function visit({ group, guest }: Line): void {
    if (guest) route.go(hrefOf(guest.vm))
    else if (!group.name) toggle(group)
    else if (by === 'node' && nodes.get(group.name)) route.go(`/nodes/${group.name}`)
    else route.go(`/vms?${new URLSearchParams({ q: `"${by === 'label' ? '' : `${by}:`}${group.name}"` })}`)
  }

  function click(event: MouseEvent, line: Line, at: number): void {
    cursor = at
    if ((event.target as Element).closest('.toggle')) toggle(line.group)
    else visit(line)
  }

  function move(to: number): void {
    cursor = Math.max(0, Math.min(lines.length - 1, to))
    body.scrollTop = Math.min(cursor * height, Math.max(body.scrollTop, (cursor + 1) * height - view))
  }

  function keys(event: KeyboardEvent): void {
    const line = lines[active]
    if (!line || event.altKey || event.ctrlKey || event.metaKey) return
    const page = Math.floor(view / height)
    const steps: Record<string, number> = { ArrowDown: 1, ArrowUp: -1, PageDown: page, PageUp: -page, Home: -Infinity, End: Infinity }
    const open = isOpen(line.group)
    if (event.key in steps) move(active + steps[event.key]!)
    else if (event.key === 'Enter') visit(line)
    else if (event.key === 'ArrowLeft' && line.guest) move(active - line.position)
    else if (!line.guest && [' ', open ? 'ArrowLeft' : 'ArrowRight'].includes(event.key)) toggle(line.group)
    else if (!line.guest && event.key === 'ArrowRight') move(active + 1)
    else return
    event.preventDefault()
  }
</script>

<div class="tree">
  <select class="plain" aria-label={t.by} bind:value={settings.tree.by}>
    {#each Object.entries(t.groupings) as [value, label] (value)}<option {value}>{label}</option>{/each}
  </select>
  {#if vms.loaded && !lines.length}<p class="soft">{vms.problem?.message ?? t.empty}</p>{/if}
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
      {#each lines.slice(part.from, part.to) as line, i (part.from + i)}
        {@const { group, guest } = line}
        {@const at = part.from + i}
        <!-- svelte-ignore a11y_click_events_have_key_events, a11y_interactive_supports_focus -->
        <div
          id="{id}-{at}"
          role="treeitem"
          class:guest
          class:active={at === active}
          style:height="{height}px"
          aria-level={guest ? 2 : 1}
          aria-posinset={line.position}
          aria-setsize={guest ? group.guests.length : groups.length}
          aria-expanded={guest ? undefined : isOpen(group)}
          aria-selected={`${route.path}/`.startsWith(`${guest ? hrefOf(guest.vm) : `/${by}s/${group.name}`}/`)}
          onclick={(event) => click(event, line, at)}
        >
          {#if guest}
            <State tone={toneOf(guest)} text="" />
            <span class="text" title="{guest.vm.tenant}/{guest.vm.name}: {stateText(guest)}">{guest.vm.name}</span>
            <span class="unseen">{stateText(guest)}</span>
          {:else}
            {@const node = by === 'node' ? nodes.get(group.name) : undefined}
            <span class="toggle" style:width="{height}px"><Icon name={isOpen(group) ? 'down' : 'right'} size={12} /></span>
            {#if node}<State tone={nodeState(node).tone} text="" title={nodeState(node).text} />{/if}
            <strong class="text" title={group.name}>{group.name || t.rest[by]}</strong>
            <small class="soft number" title={t.running(group.running, group.guests.length)}>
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
  .guest {
    padding-left: 28px;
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
