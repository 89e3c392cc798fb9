<script lang="ts">
  import { type Kind, follow } from '$/live/store.svelte'
  import Icon from '$/parts/Icon.svelte'
  import type { IconName } from '$/parts/icons'
  import { Finder } from '$/parts/table'
  import { areas } from '$/pages/registry'
  import { route } from '$/route.svelte'
  import t from '$/texts/en/panel'

  let { close }: { close: () => void } = $props()

  interface Entry {
    group: string
    title: string
    about: string
    icon: IconName
    run: () => void
  }

  const shownMax = 12 // of each group
  const namedMax = 4 // to which a deed is offered that is named
  let query = $state('')
  let at = $state(0)

  const fixed: Entry[] = areas.flatMap((area) => [
    ...(area.commands ?? []).map((command) => ({ group: t.searchActions, title: command.title, about: area.title, icon: command.icon ?? area.icon, run: command.run })),
    { group: t.searchPages, title: area.title, about: '', icon: area.icon, run: () => route.go(area.href) },
  ])
  const lists = areas.flatMap((area) => (area.objects ?? []).filter((object) => !object.apart).map((object) => ({ area, object, list: follow(object.kind as Kind) })))
  const entries = $derived(
    lists.map(({ area, object, list }) =>
      list.items.map((row) => {
        const tenant = 'tenant' in row ? row.tenant : undefined
        return { group: t.searchObjects, title: row.name, about: tenant ? `${area.title} · ${tenant}` : area.title, icon: area.icon, run: () => route.go(object.href(row.name, tenant)), tenant: tenant ?? '' }
      }),
    ),
  )
  const objects = $derived(entries.flat())

  /** What can be done to the object that is found first, or with "stop web" to those that are named. */
  const deeds = $derived.by((): Entry[] => {
    const words = query.toLowerCase().split(/\s+/).filter(Boolean)
    return lists.flatMap(({ object }, i) =>
      (object.deeds ?? []).flatMap((deed) => {
        const verbs = `${deed.title} ${deed.synonyms ?? ''}`.toLowerCase().split(' ')
        const name = words.filter((word) => !verbs.some((verb) => verb.startsWith(word)))
        if (!name.length) return []
        const named = name.length < words.length
        const found = finder.find(entries[i] ?? [], name.join(' ')) as (typeof entries)[number]
        const shown = found.slice(0, named ? namedMax : 1).filter((one) => deed.fits?.(one.title, one.tenant) ?? true)
        return shown.map((one) => ({ ...one, group: t.searchActions, title: `${deed.title} ${one.title}`, icon: deed.icon, run: () => deed.run(one.title, one.tenant) }))
      }),
    )
  })
  const finder = new Finder<Entry>((entry) => `${entry.title} ${entry.about}`)
  const found = $derived([
    ...(query ? finder.find(objects, query).slice(0, shownMax) : []),
    ...deeds,
    ...finder.find(fixed, query).toSorted((a, b) => a.group.localeCompare(b.group)),
  ])
  const id = $props.id()

  function shown(dialog: HTMLDialogElement): void {
    dialog.showModal()
  }

  function choose(entry: Entry | undefined): void {
    if (!entry) return
    close()
    entry.run()
  }

  function keys(event: KeyboardEvent): void {
    if (event.key === 'ArrowDown') at = Math.min(at + 1, found.length - 1)
    else if (event.key === 'ArrowUp') at = Math.max(at - 1, 0)
    else if (event.key === 'Enter') choose(found[at])
    else return
    event.preventDefault()
    requestAnimationFrame(() => document.getElementById(`${id}-${at}`)?.scrollIntoView({ block: 'nearest' }))
  }
</script>

<!-- svelte-ignore a11y_click_events_have_key_events, a11y_no_noninteractive_element_interactions -->
<dialog
  aria-label={t.search}
  {@attach shown}
  onclose={close}
  onclick={(event) => {
    if (event.target === event.currentTarget) close()
  }}
>
  <div class="field">
    <Icon name="search" />
    <input
      role="combobox"
      aria-expanded="true"
      aria-controls="{id}-list"
      aria-activedescendant={found.length ? `${id}-${at}` : undefined}
      aria-label={t.searchHint}
      placeholder={t.searchHint}
      autocomplete="off"
      spellcheck="false"
      bind:value={query}
      oninput={() => (at = 0)}
      onkeydown={keys}
    />
  </div>
  <ul id="{id}-list" role="listbox" aria-label={t.search}>
    {#each found as entry, i (i)}
      {#if entry.group !== found[i - 1]?.group}<li class="group" role="presentation">{entry.group}</li>{/if}
      <li id="{id}-{i}" role="option" aria-selected={i === at} onclick={() => choose(entry)} onpointermove={() => (at = i)}>
        <Icon name={entry.icon} /><span>{entry.title}</span><span class="about">{entry.about}</span>
      </li>
    {:else}
      <li class="group" role="presentation">{t.searchNothing}</li>
    {/each}
  </ul>
</dialog>

<style>
  dialog {
    width: min(600px, calc(100vw - 24px));
    margin: 12vh auto auto;
    padding: 0;
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
    background: var(--raised);
    color: var(--text);
    box-shadow: var(--shadow);
  }
  dialog::backdrop {
    background: var(--shade);
  }
  .field {
    display: flex;
    align-items: center;
    gap: var(--space-3);
    padding: 0 var(--space-4);
    border-bottom: 1px solid var(--line);
    color: var(--text-soft);
  }
  input {
    flex: 1;
    min-width: 0;
    height: 48px;
    border: 0;
    background: none;
    color: var(--text);
    font-size: var(--type-large);
    outline: none;
  }
  ul {
    max-height: 52vh;
    padding: var(--space-1);
    overflow-y: auto;
  }
  li {
    display: flex;
    align-items: center;
    gap: var(--space-3);
    min-height: 36px;
    padding: 0 var(--space-3);
    border-radius: var(--radius);
    cursor: pointer;
  }
  li[aria-selected='true'] {
    background: var(--chosen);
  }
  .about {
    margin-left: auto;
    color: var(--text-soft);
    font-size: var(--type-small);
  }
  .group {
    min-height: 28px;
    color: var(--text-faint);
    font-size: var(--type-small);
    cursor: default;
  }
</style>
