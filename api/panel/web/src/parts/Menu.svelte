<script lang="ts">
  import type { Snippet } from 'svelte'
  import Button from './Button.svelte'
  import type { IconName } from './icons'

  interface Props {
    label: string
    icon?: IconName
    text?: string
    look?: 'plain' | 'quiet'
    end?: boolean // open towards the left
    row?: string // key of the object that it acts on: it floats above tables, stays in the window, and closes when the object changes
    tabindex?: number
    children: Snippet<[() => void]>
  }
  let { label, icon, text, look = 'quiet', end = false, row, tabindex, children }: Props = $props()

  const owner = $derived(row)
  let open = $derived.by(() => (void owner, false))
  let root: HTMLElement

  function float(panel: HTMLElement): void {
    if (!row) return
    panel.popover = 'manual'
    panel.showPopover()
    const { top, bottom, right } = root.getBoundingClientRect()
    panel.style.left = `${Math.max(0, right - panel.offsetWidth)}px`
    panel.style.top = `${bottom + panel.offsetHeight < innerHeight ? bottom : Math.max(0, top - panel.offsetHeight)}px`
  }

  function leave(event: FocusEvent): void {
    if (!root.contains(event.relatedTarget as Node | null)) open = false
  }

  function keys(event: KeyboardEvent): void {
    if (event.key === 'Escape' && open) {
      event.stopPropagation()
      open = false
      root.querySelector('button')?.focus()
    }
    if (event.key !== 'ArrowDown' && event.key !== 'ArrowUp') return
    const stops = [...root.querySelectorAll<HTMLElement>('.panel button, .panel a, .panel input')]
    if (!open || !stops.length) return
    event.preventDefault()
    const step = event.key === 'ArrowDown' ? 1 : -1
    const at = stops.indexOf(document.activeElement as HTMLElement)
    stops[(at + step + stops.length) % stops.length]?.focus()
  }
</script>

<!-- svelte-ignore a11y_no_static_element_interactions -->
<div class="menu" bind:this={root} onfocusout={leave} onkeydown={keys}>
  {#if text}
    <Button {look} {icon} aria-expanded={open} onclick={() => (open = !open)}>{text}</Button>
  {:else}
    <Button {look} {icon} {label} {tabindex} aria-expanded={open} onclick={() => (open = !open)} />
  {/if}
  {#if open}
    <div class={['panel popup', { end }]} role="group" aria-label={label} tabindex="-1" {@attach float}>{@render children(() => (open = false))}</div>
  {/if}
</div>

<style>
  .menu {
    position: relative;
  }
  .panel {
    position: absolute;
    z-index: 30;
    top: calc(100% + 4px);
    left: 0;
  }
  .end {
    right: 0;
    left: auto;
  }
  .panel:popover-open {
    position: fixed;
    inset: auto;
    margin: 0;
  }
</style>
