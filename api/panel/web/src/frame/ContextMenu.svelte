<script lang="ts">
  import MenuItems from '$/parts/MenuItems.svelte'
  import { type OpenMenu, contextMenu } from './contextmenu.svelte'

  let { menu }: { menu: OpenMenu } = $props()

  const opener = document.activeElement as HTMLElement | null
  let panel: HTMLElement

  $effect(() => {
    panel.style.left = `${Math.max(0, Math.min(menu.x, innerWidth - panel.offsetWidth))}px`
    panel.style.top = `${Math.max(0, Math.min(menu.y, innerHeight - panel.offsetHeight))}px`
    panel.querySelector('button')?.focus()
  })

  function close(): void {
    opener?.focus({ preventScroll: true })
    contextMenu.open = undefined
  }

  function outside(event: Event): void {
    if (!panel.contains(event.target as Node)) close()
  }

  function keys(event: KeyboardEvent): void {
    const items = [...panel.querySelectorAll('button')]
    const at = items.findIndex((item) => item === document.activeElement)
    const steps: Record<string, number> = { ArrowDown: (at + 1) % items.length, ArrowUp: at - 1, Home: 0, End: -1 }
    const to = steps[event.key]
    if (to !== undefined) items.at(to)?.focus()
    else if (event.key === 'Escape' || event.key === 'Tab') close()
    else return
    event.preventDefault()
  }
</script>

<svelte:window onpointerdown={outside} onwheel={outside} onpopstate={close} />

<div
  class="popup"
  role="menu"
  aria-label={menu.title}
  tabindex="-1"
  bind:this={panel}
  onkeydown={keys}
  oncontextmenu={(event) => event.preventDefault()}
>
  <div class="heading" aria-hidden="true">{menu.title}</div>
  <MenuItems items={menu.items} {close} role="menuitem" />
</div>

<style>
  .popup {
    position: fixed;
    z-index: 50;
    width: max-content;
    max-height: 100dvh;
  }
</style>
