import type { IconName } from '../parts/icons'

/** MenuItem is one action of a context menu. */
export interface MenuItem {
  title: string
  icon: IconName
  danger?: boolean
  refusal?: () => string | undefined // why it cannot be used; asked only while the menu is open
  run: () => void
}

export interface OpenMenu {
  title: string
  items: MenuItem[]
  x: number
  y: number
}

export const contextMenu = $state<{ open?: OpenMenu }>({})

export const isMenuKey = (event: KeyboardEvent): boolean => event.key === 'ContextMenu' || (event.key === 'F10' && event.shiftKey)

/** openMenu opens at the pointer or, for a key, below an element. Shift and a right click keep the browser's own menu. */
export function openMenu(event: MouseEvent | KeyboardEvent, title: string, items: MenuItem[], below = event.target as Element): void {
  const pointer = event instanceof MouseEvent
  if (!items.length || (pointer && event.shiftKey)) return
  event.preventDefault()
  const { left, bottom } = below.getBoundingClientRect()
  contextMenu.open = { title, items, x: pointer ? event.clientX : left, y: pointer ? event.clientY : bottom }
}
