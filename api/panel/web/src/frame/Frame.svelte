<script lang="ts">
  import { untrack } from 'svelte'
  import { MediaQuery } from 'svelte/reactivity'
  import { provideAttention } from '$/health/attention.svelte'
  import { followQuorum } from '$/live/quorum.svelte'
  import { follow, live } from '$/live/store.svelte'
  import { unresolved } from '$/live/tasks'
  import { manual } from '$/manual/manual.svelte'
  import Button from '$/parts/Button.svelte'
  import Icon from '$/parts/Icon.svelte'
  import Menu from '$/parts/Menu.svelte'
  import { route } from '$/route.svelte'
  import { filling, keep, seek } from '$/session/passage'
  import { session } from '$/session/session.svelte'
  import { type Settings, settings } from '$/settings.svelte'
  import t from '$/texts/en/panel'
  import { acting, toast } from '$/act/act.svelte'
  import { problemOf } from '$/api/client'
  import { region } from '$/api/region'
  import { keepPreferences } from '$/preferences.svelte'
  import Body from './Body.svelte'
  import ContextMenu from './ContextMenu.svelte'
  import Cut from './Cut.svelte'
  import Navigation from './Navigation.svelte'
  import Notifications from './Notifications.svelte'
  import Scope from './Scope.svelte'
  import Status from './Status.svelte'
  import { contextMenu } from './contextmenu.svelte'
  import { health } from './health.svelte'

  const phone = new MediaQuery('max-width: 720px')
  provideAttention()
  follow('task', unresolved)
  follow('node')

  let searching = $state(false)
  let open = $state(false) // the navigation, on a phone

  followQuorum()
  $effect(() => {
    if (live.link !== 'offline') void untrack(() => manual.load())
  })
  $effect(() => health.watch())
  $effect(() => untrack(keepPreferences))
  $effect(() => {
    void [route.path, route.query]
    open = false
  })
  $effect(() => {
    if (live.link === 'live' || live.link === 'read-only') void health.ask()
  })

  // A page that was opened without quorum may have failed reads of its own, so it is opened again, unless it holds the user's input.
  let opening = $state(0)
  let degraded = false
  $effect(() => {
    void route.path
    degraded = untrack(() => live.link !== 'live')
  })
  $effect(() => {
    if (live.link !== 'live') return
    if (degraded && live.returns && !filling()) untrack(() => opening++)
    degraded = false
  })

  const served = $derived(live.link === 'live' || live.link === 'connecting')
  $effect(() => (served || region ? keep() : seek()))

  function keys(event: KeyboardEvent): void {
    const typing = (event.target as Element).matches?.('input, textarea, select, [contenteditable]')
    if ((event.ctrlKey || event.metaKey) && event.key.toLowerCase() === 'k') searching = !searching && !acting.act
    else if (event.key === '/' && !typing) document.querySelector<HTMLElement>('[data-filter]')?.focus()
    else return
    event.preventDefault()
  }

  async function signOut(): Promise<void> {
    try {
      await session.signOut()
    } catch (cause) {
      toast(problemOf(cause).message, { bad: true })
    }
  }
</script>

<svelte:window onkeydown={keys} />

<a class="skip" href="#page" onclick={(event) => { event.preventDefault(); document.getElementById('page')?.focus() }}>{t.skip}</a>
<div class={['frame', { open }]}>
  <aside>
    <div class="pages">
      <a class="name" href="/" aria-label={t.name}><img src="/icon.svg" alt="" width="20" height="20" /><span>{t.name}</span></a>
      {#if phone.current}<div class="scope"><Scope /></div>{/if}
      <Navigation />
    </div>
    {#if settings.tree.shown}{#await import('./Tree.svelte') then { default: Tree }}<Tree />{/await}{/if}
  </aside>
  <button class="shade" aria-label={t.menu} tabindex="-1" onclick={() => (open = false)}></button>
  <div class="side">
    <header>
      <span class="phone"><Button look="quiet" icon="menu" label={t.menu} aria-expanded={open} onclick={() => (open = !open)} /></span>
      <Status />
      <span class="space"></span>
      <button class="search" onclick={() => (searching = true)}><Icon name="search" /><span>{t.search}</span> <kbd>Ctrl K</kbd></button>
      {#if !phone.current}<Scope />{/if}
      <Notifications />
      <Menu label={t.account} icon="user" end>
        <div class="heading">{session.name}<br />{session.who?.roles?.join(', ')}</div>
        <hr />
        <div class="heading" id="theme">{t.theme}</div>
        {#each Object.entries(t.themes) as [theme, title] (theme)}
          <label class="item"><input type="radio" name="theme" value={theme} checked={settings.theme === theme} onchange={() => (settings.theme = theme as Settings['theme'])} />{title}</label>
        {/each}
        <hr />
        <a class="item" href="/account"><Icon name="user" />{t.mine}</a>
        <button class="item" onclick={signOut}><Icon name="out" />{t.signOut}</button>
      </Menu>
    </header>
    {#if phone.current && (region || settings.tenant)}<p class="within soft">{t.within(region, settings.tenant)}</p>{/if}
    {#if live.link === 'read-only' || live.link === 'offline'}<Cut />{/if}
    <main id="page" tabindex="-1">{#key opening}<Body />{/key}</main>
  </div>
</div>
{#key contextMenu.open}{#if contextMenu.open}<ContextMenu menu={contextMenu.open} />{/if}{/key}
{#if searching}
  {#await import('./Palette.svelte') then { default: Palette }}<Palette close={() => (searching = false)} />{/await}
{/if}

<style>
  .frame {
    --top: 48px;
    display: grid;
    grid-template-columns: auto minmax(0, 1fr);
    min-height: 100dvh;
  }
  aside {
    position: sticky;
    top: 0;
    display: flex;
    height: 100dvh;
    border-right: 1px solid var(--line);
    background: var(--sunk);
  }
  .pages {
    display: flex;
    flex-direction: column;
    width: 190px;
    padding: 0 var(--space-2) var(--space-3);
    overflow: hidden auto;
  }
  .name {
    display: flex;
    align-items: center;
    gap: var(--space-2);
    flex: none;
    height: var(--top);
    padding: 0 var(--space-2);
    color: var(--text);
    font-weight: 600;
    letter-spacing: -0.01em;
  }
  .name:hover {
    text-decoration: none;
  }
  header {
    position: sticky;
    z-index: 20;
    top: 0;
    display: flex;
    align-items: center;
    gap: var(--space-1);
    height: var(--top);
    padding: 0 var(--space-4) 0 var(--space-6);
    border-bottom: 1px solid var(--line);
    background: var(--page);
  }
  .space {
    flex: 1;
  }
  .search {
    display: flex;
    align-items: center;
    gap: var(--space-2);
    height: var(--control);
    padding: 0 8px 0 10px;
    border: 1px solid var(--line);
    border-radius: var(--radius);
    background: var(--surface);
    color: var(--text-soft);
    white-space: nowrap;
    cursor: pointer;
  }
  .search:hover {
    border-color: var(--line-strong);
  }
  kbd {
    padding: 1px 5px;
    border-radius: 4px;
    background: var(--sunk);
    font-size: 11px;
  }
  .scope {
    display: grid;
    gap: var(--space-1);
    margin-bottom: var(--space-2);
  }
  .within {
    padding: var(--space-1) var(--space-4);
    background: var(--sunk);
  }
  main:focus {
    outline: none;
  }
  .phone,
  .shade {
    display: none;
  }
  .skip {
    position: fixed;
    z-index: 60;
    top: 8px;
    left: 8px;
    padding: 8px 12px;
    border-radius: var(--radius);
    background: var(--accent);
    color: var(--on-accent);
    transform: translateY(-60px);
  }
  .skip:focus {
    transform: none;
  }
  @media (max-width: 1239px) {
    aside {
      flex-direction: column; /* the tree goes below the menu */
      overflow-y: auto;
    }
    .pages {
      flex: none;
    }
  }
  @media (max-width: 900px) {
    kbd {
      display: none;
    }
    .search span {
      position: absolute;
      width: 1px;
      height: 1px;
      clip-path: inset(50%);
      overflow: hidden;
    }
    .search {
      border-color: transparent;
      background: none;
    }
  }
  @media (max-width: 720px) {
    .frame {
      grid-template-columns: minmax(0, 1fr);
    }
    .phone {
      display: block;
    }
    header {
      padding: 0 var(--space-2);
    }
    aside {
      position: fixed;
      z-index: 41;
      left: 0;
      visibility: hidden;
      transform: translateX(-100%);
      transition: transform 140ms;
    }
    .open aside {
      visibility: visible;
      transform: none;
    }
    .open .shade {
      position: fixed;
      z-index: 40;
      display: block;
      inset: 0;
      border: 0;
      background: var(--shade);
    }
  }
</style>
