<script lang="ts">
  import { matchesOf } from '$/live/matches.svelte'
  import { type Kind, follow } from '$/live/store.svelte'
  import { manual } from '$/manual/manual.svelte'
  import Icon from '$/parts/Icon.svelte'
  import { focusPage } from '$/parts/modal'
  import { areas } from '$/pages/registry'
  import { route } from '$/route.svelte'
  import t from '$/texts/en/panel'
  import synonyms from '$/texts/en/search'
  import { type Entry, search } from './search'

  let { close }: { close: () => void } = $props()

  let query = $state('')
  let at = $state(0)

  const fixed: Entry[] = [
    ...areas.map(({ title, icon, href }) => ({ group: t.searchPages, title, about: '', words: synonyms[href], icon, run: () => route.go(href) })),
    ...areas.flatMap(({ title, icon, commands = [] }) =>
      commands.map((command) => ({ group: t.searchActions, about: title, icon, words: command.synonyms, ...command })),
    ),
  ]
  follow('instance') // the state and the addresses of VMs
  const lists = areas.flatMap((area) =>
    (area.objects ?? []).filter((object) => !object.apart).map((object) => {
      const kind = object.kind as Kind
      return { area, object, list: object.many ? matchesOf(kind, () => query) : follow(kind) }
    }),
  )
  const sources = $derived(
    lists.map(({ area, object, list }) => ({
      deeds: object.deeds ?? [],
      entries: list.items.map((row): Entry => {
        const tenant = 'tenant' in row ? row.tenant : undefined
        const words = object.addresses?.(row.name, tenant ?? '').join(' ')
        const about = tenant ? `${area.title} · ${tenant}` : area.title
        return { group: t.searchObjects, title: row.name, about, words, tenant, icon: area.icon, run: () => route.go(object.href(row.name, tenant)) }
      }),
    })),
  )
  const guides = $derived(
    (manual.current?.search(query) ?? []).map(({ title, about = '', href }): Entry => (
      { group: t.searchManual, title, about, icon: 'book', run: () => void open(href, '_blank', 'noopener') }
    )),
  )
  const found = $derived([...search(query, sources, fixed), ...guides])
  const id = $props.id()

  function choose(entry: Entry | undefined): void {
    if (!entry) return
    close()
    entry.run()
    focusPage()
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
  {@attach (dialog) => dialog.showModal()}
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
