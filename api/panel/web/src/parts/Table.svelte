<script lang="ts" generics="T extends object">
  import { type Snippet, untrack } from 'svelte'
  import { MediaQuery, SvelteSet } from 'svelte/reactivity'
  import { number } from '$/format'
  import { type MenuItem, isMenuKey, openMenu } from '$/frame/contextmenu.svelte'
  import { route } from '$/route.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/parts'
  import Button from './Button.svelte'
  import Icon from './Icon.svelte'
  import Menu from './Menu.svelte'
  import Name from './Name.svelte'
  import TableViews from './TableViews.svelte'
  import { type Column, Finder, chosenOf, isLong, reached, sortRows, toggleAll, windowOf, withIDs } from './table'
  import { fitWidths, isUsed, textWidth, wantedWidth } from './widths'

  interface Props {
    name: string // of the table, under which choices are kept; also what a reader hears
    label: string
    rows: readonly T[]
    columns: Column<T>[]
    keyOf: (row: T) => string
    href?: (row: T) => string
    textOf?: (row: T) => string // more words by which a row is found, as state:running
    order?: string // column that rows are sorted by at first, as -started; left out: the first one
    loaded?: boolean
    empty?: Snippet
    tools?: Snippet // beside the filter
    bulk?: Snippet<[T[], () => void]> // actions on what is selected; none: nothing can be selected
    actions?: Snippet<[T, number]> // up to three icon buttons at the end of a row, and their tabindex
    menu?: (row: T) => MenuItem[] // the context menu of a row
    bulkMenu?: (rows: T[], clear: () => void) => MenuItem[] // that of several selected rows
  }
  let { name, label, rows, columns, keyOf, href, textOf, order: first = '', loaded = true, empty, tools, bulk, actions, menu, bulkMenu }: Props =
    $props()

  const query = $derived(route.query.get('q') ?? '')
  const order = $derived(route.query.get('sort') || first)
  const hidden = $derived(settings.columns[name] ?? columns.filter((column) => column.hidden).map((column) => column.id))
  const wide = new MediaQuery('min-width: 1361px')
  const phone = new MediaQuery('max-width: 720px')
  const hasRoom = (column: Column<T>): boolean => (wide.current || !column.roomy) && !(phone.current && column.minor)
  const shownColumns = $derived(columns.filter((one) => !hidden.includes(one.id) && hasRoom(one) && isUsed(one, rows)))

  let room = $state(0)
  const widths = $derived.by(() => {
    const wanted = shownColumns.map((column) => wantedWidth(column, rows, textWidth))
    const flexible = shownColumns.map((column) => phone.current || !column.cell || !column.width)
    const taken = (bulk ? 40 : 0) + (actions ? (phone.current ? 52 : 104) : 0)
    return fitWidths(wanted, flexible, room - taken, phone.current ? 70 : 130)
  })

  const finder = new Finder<T>((row) => columns.map((column) => (column.measured ? '' : (column.value(row) ?? ''))).join(' ') + ' ' + (textOf?.(row) ?? ''))
  $effect(() => (loaded ? finder.prepare(untrack(() => rows)) : undefined))
  const sortedBy = $derived(columns.find((column) => column.id === order.replace(/^-/, '')) ?? columns[0])
  const down = $derived(order.startsWith('-'))
  const sorted = $derived(sortedBy ? sortRows(rows, sortedBy.value, down) : rows)
  const found = $derived(finder.find(sorted, query))

  const selected = new SvelteSet<string>()
  const chosen = $derived(chosenOf(found, selected, keyOf))
  const all = $derived(found.length > 0 && chosen.length === found.length)

  let scrolled = $state(0)
  let view = $state(600)
  let head: HTMLElement | undefined = $state()
  let body: HTMLElement | undefined = $state()
  let rowHeight = $state(36)
  let active = $state(-1)
  const part = $derived(windowOf(found.length, rowHeight, scrolled, view, 6))
  const lines = $derived(withIDs(found.slice(part.from, part.to), keyOf))

  function measured(element: HTMLElement): void {
    rowHeight = parseFloat(getComputedStyle(element).getPropertyValue('--row')) || 36
  }

  function sort(column: Column<T>): void {
    const next = sortedBy === column && !down ? `-${column.id}` : column.id
    route.set('sort', next === (first || columns[0]?.id) ? '' : next)
  }

  function toggle(row: T): void {
    const key = keyOf(row)
    if (!selected.delete(key)) selected.add(key)
  }

  function toggleColumn(id: string): void {
    settings.columns[name] = hidden.includes(id) ? hidden.filter((one) => one !== id) : [...hidden, id]
  }

  function reach(index: number): void {
    active = Math.max(0, Math.min(found.length - 1, index))
    const top = active * rowHeight
    const room = view - (head?.offsetHeight ?? 0)
    if (body && top < body.scrollTop) body.scrollTop = top
    else if (body && top + rowHeight > body.scrollTop + room) body.scrollTop = top + rowHeight - room
    requestAnimationFrame(() => body?.querySelector<HTMLElement>(`[data-at="${active}"]`)?.focus())
  }

  function keys(event: KeyboardEvent): void {
    if (!(event.target as HTMLElement).matches('[data-at]')) return
    active = Number((event.target as HTMLElement).dataset.at) // rows above it may have come or gone
    const page = Math.max(1, Math.floor(view / rowHeight) - 2)
    const steps: Record<string, number> = { ArrowDown: active + 1, ArrowUp: active - 1, PageDown: active + page, PageUp: active - page, Home: 0, End: found.length - 1 }
    const to = steps[event.key]
    const row = found[active]
    if (to !== undefined) reach(to)
    else if (isMenuKey(event) && row) showMenu(event, row)
    else if (event.key === 'Enter' && row && href) route.go(href(row))
    else if (event.key === ' ' && row && bulk) toggle(row)
    else return
    event.preventDefault()
  }

  function showMenu(event: MouseEvent | KeyboardEvent, row: T): void {
    if (bulkMenu && chosen.length > 1 && chosen.includes(row)) {
      openMenu(event, t.table.selected(chosen.length), bulkMenu(chosen, () => selected.clear()))
    } else if (menu) {
      openMenu(event, String(columns[0]?.value(row)), menu(row))
    }
  }

  /** spokenName keeps a screen reader from pausing where a long name may wrap. */
  function spokenName(row: T): string | undefined {
    const value = columns[0]?.value(row)
    return !columns[0]?.cell && isLong(value) ? value : undefined
  }

  /** reveal gives a cell whose text is cut a tooltip. */
  function reveal({ target }: PointerEvent): void {
    const cell = (target as Element).closest('td')
    if (cell) cell.title = cell.scrollWidth > cell.clientWidth ? cell.innerText : ''
  }

  function open(event: MouseEvent, row: T): void {
    if (!href || (event.target as Element).closest('a, button, input, label, td.actions') || getSelection()?.toString()) return
    if (event.metaKey || event.ctrlKey) window.open(href(row), '_blank', 'noopener')
    else route.go(href(row))
  }
</script>

{#snippet text(value: string | number | undefined)}{#if isLong(value)}<Name text={value} />{:else}{value ?? ''}{/if}{/snippet}

<section class="table" aria-label={label}>
  <div class="bar">
    <div class="filter">
      <Icon name="search" />
      <input type="search" data-filter placeholder={textOf ? t.table.filterHint : t.table.filter} aria-label={t.table.filter} value={query} oninput={(event) => route.set('q', event.currentTarget.value)} />
    </div>
    <span class="soft number" role="status">{loaded ? t.table.of(number(found.length), number(rows.length)) : ''}</span>
    <span class="space"></span>
    <TableViews {name} />
    <Menu label={t.table.columns} icon="columns" end>
      {#each columns.slice(1) as column (column.id)}
        <label class="item"><input type="checkbox" checked={!hidden.includes(column.id)} onchange={() => toggleColumn(column.id)} />{column.title}</label>
      {/each}
    </Menu>
    {@render tools?.()}
  </div>

  {#if bulk && chosen.length}
    <div class="bar chosen">
      <strong class="number">{t.table.selected(chosen.length)}</strong>
      {@render bulk(chosen, () => selected.clear())}
      <span class="space"></span>
      <Button look="quiet" onclick={() => selected.clear()}>{t.table.unselect}</Button>
    </div>
  {/if}

  <!-- svelte-ignore a11y_no_noninteractive_element_interactions -->
  <div class="body" bind:this={body} bind:clientHeight={view} bind:clientWidth={room} {@attach measured} onscroll={(event) => (scrolled = event.currentTarget.scrollTop)} onkeydown={keys} role="region" aria-label={label}>
    <table aria-rowcount={found.length + 1}>
      <colgroup>
        {#if bulk}<col class="box" />{/if}
        {#each shownColumns as column, c (column.id)}<col style:width="{widths[c]}px" />{/each}
        {#if actions}<col class="actions" />{/if}
      </colgroup>
      <thead bind:this={head}>
        <tr>
          {#if bulk}
            <th class="box"><input type="checkbox" aria-label={t.table.selectAll} checked={all} indeterminate={!all && chosen.length > 0} onchange={() => toggleAll(found, selected, keyOf)} /></th>
          {/if}
          {#each shownColumns as column (column.id)}
            <th class={{ end: column.end }} aria-sort={sortedBy === column ? (down ? 'descending' : 'ascending') : undefined}>
              <button type="button" onclick={() => sort(column)}>{column.title}{#if sortedBy === column}<Icon name={down ? 'down' : 'up'} size={12} />{/if}</button>
            </th>
          {/each}
          {#if actions}<th><span class="unseen">{t.table.actions}</span></th>{/if}
        </tr>
      </thead>
      <tbody onpointerover={reveal}>
        {#if part.from > 0}<tr class="gap" aria-hidden="true" style:height="{part.from * rowHeight}px"></tr>{/if}
        <!-- A line stays with its object, so that the focus and a click never pass to another one when the list changes. -->
        {#each lines as { id, row }, i (id)}
          {const at = $derived(part.from + i)}
          {const key = $derived(keyOf(row))}
          <!-- svelte-ignore a11y_click_events_have_key_events -->
          <tr
            data-at={at}
            aria-rowindex={at + 2}
            tabindex={at === reached(active, part) ? 0 : -1}
            class={{ open: href, selected: selected.has(key) }}
            onfocus={() => (active = at)}
            onclick={(event) => open(event, row)}
            oncontextmenu={(event) => showMenu(event, row)}
          >
            {#if bulk}
              <td class="box"><input type="checkbox" tabindex="-1" aria-label={t.table.select(String(columns[0]?.value(row)))} checked={selected.has(key)} onchange={() => toggle(row)} /></td>
            {/if}
            {#each shownColumns as column, c (column.id)}
              <td class={{ end: column.end, number: column.end }}>
                {#if c === 0 && href}<a href={href(row)} tabindex="-1" aria-label={spokenName(row)}>{#if column.cell}{@render column.cell(row)}{:else}{@render text(column.value(row))}{/if}</a>{:else if column.cell}{@render column.cell(row)}{:else}{@render text(column.value(row))}{/if}
              </td>
            {/each}
            {#if actions}<td class="actions"><div>{@render actions(row, at === reached(active, part) ? 0 : -1)}</div></td>{/if}
          </tr>
        {/each}
        {#if part.to < found.length}<tr class="gap" aria-hidden="true" style:height="{(found.length - part.to) * rowHeight}px"></tr>{/if}
      </tbody>
    </table>
    {#if loaded && !found.length}
      <div class="nothing">
        {#if query}
          <p>{t.table.noMatch}</p>
          <Button onclick={() => route.set('q', '')}>{t.table.clear}</Button>
        {:else if empty}{@render empty()}{:else}<p>{t.table.nothing}</p>{/if}
      </div>
    {/if}
  </div>
</section>

<style>
  .table {
    display: flex;
    flex: 1;
    flex-direction: column;
    min-height: 320px;
  }
  .bar {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--space-2);
    padding-bottom: var(--space-3);
  }
  .chosen {
    position: sticky;
    bottom: var(--toasts, 0);
    order: 1; /* above the list, it would move the rows that are being selected */
    margin-top: var(--space-3);
    padding: var(--space-1) var(--space-3);
    border-radius: var(--radius);
    background: var(--chosen);
  }
  .space {
    flex: 1;
  }
  .filter {
    display: flex;
    flex: 0 1 340px;
    align-items: center;
    gap: 6px;
    height: var(--control);
    padding: 0 10px;
    border: 1px solid var(--line-strong);
    border-radius: var(--radius);
    background: var(--surface);
    color: var(--text-faint);
  }
  .filter:focus-within {
    border-color: var(--accent);
    outline: 1px solid var(--accent);
  }
  .filter input {
    flex: 1;
    min-width: 0;
    border: 0;
    background: none;
    color: var(--text);
    outline: none;
  }
  .body {
    position: relative;
    flex: 1 1 0;
    min-height: 240px;
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
    background: var(--surface);
    overflow: auto;
    overflow-anchor: none;
  }
  .body::after {
    display: block;
    height: var(--toasts, 0); /* the last lines can be brought above them */
    content: '';
  }
  table {
    width: 100%;
    border-spacing: 0;
    table-layout: fixed;
  }
  thead {
    position: sticky;
    z-index: 2;
    top: 0;
    background: var(--surface);
  }
  th {
    height: var(--row);
    padding: 0 10px;
    border-bottom: 1px solid var(--line);
    color: var(--text-soft);
    font-size: var(--type-small);
    font-weight: 500;
    text-align: left;
  }
  th button {
    display: inline-flex;
    align-items: center;
    gap: 3px;
    padding: 4px 0;
    border: 0;
    background: none;
    cursor: pointer;
  }
  th button:hover {
    color: var(--text);
  }
  td {
    height: var(--row);
    padding: 0 10px;
    border-bottom: 1px solid var(--line);
    white-space: nowrap;
    text-overflow: ellipsis;
    overflow: hidden;
  }
  td :global(.state) {
    display: inline; /* so that what is cut says so */
  }
  td :global(.state i) {
    display: inline-block;
    margin-right: 7px;
  }
  td a {
    color: var(--text);
    font-weight: 500;
  }
  .end {
    text-align: right;
  }
  .box {
    width: 40px;
    padding: 0 0 0 14px;
    text-overflow: clip;
  }
  col.actions {
    width: calc(3 * var(--control) + 8px);
  }
  td.actions {
    padding: 0 4px;
  }
  td.actions div {
    display: flex;
    justify-content: end;
    height: var(--control);
    contain: size layout; /* changing it does not lay out the table again */
  }
  input[type='checkbox'] {
    width: 15px;
    height: 15px;
    margin: 0;
    accent-color: var(--accent);
    vertical-align: middle;
  }
  .open {
    cursor: pointer;
  }
  tr:not(.gap):hover td {
    background: var(--hover);
  }
  .selected td {
    background: var(--chosen);
  }
  tbody tr:focus-visible {
    outline-offset: -2px;
  }
  .nothing {
    display: flex;
    flex-direction: column;
    align-items: center;
    gap: var(--space-3);
    padding: var(--space-7) var(--space-4);
    color: var(--text-soft);
    text-align: center;
  }
  @media (max-width: 720px) {
    col.actions {
      width: calc(var(--control) + 12px);
    }
    td.actions div > :global(:not(:last-child)) {
      display: none; /* the last button is a menu that has them all */
    }
    th,
    td {
      padding: 0 6px;
    }
    th:first-child,
    td:first-child {
      padding-left: 10px;
    }
    .box {
      width: 34px;
    }
    .filter {
      flex: 1 1 160px;
      min-width: 0;
    }
  }
</style>
