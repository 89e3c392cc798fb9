/**
 * settings are what somebody chose: how the panel looks, which columns a table
 * has, saved views. This browser stores them, and the cluster does for the person. They hold no secrets and no names of guests
 * that others must not see, but for views that were saved by name.
 */
export interface Settings {
  theme: 'system' | 'light' | 'dark'
  tenant: string // of the switch; empty: all that one may see
  columns: Record<string, string[]> // hidden, by table
  views: Record<string, { name: string; query: string }[]> // by table
  tree: { shown: boolean; by: 'node' | 'tenant' | 'label'; open: Record<string, boolean> }
}

export const place = 'debvisor.settings' // in the browser's storage
const standard: Settings = { theme: 'system', tenant: '', columns: {}, views: {}, tree: { shown: true, by: 'node', open: {} } }

function stored(): Settings {
  try {
    return { ...standard, ...(JSON.parse(localStorage.getItem(place) ?? '{}') as Partial<Settings>) }
  } catch {
    return { ...standard }
  }
}

export const settings = $state(stored())

const dark = matchMedia('(prefers-color-scheme: dark)')

/** look is how the panel looks now, for what draws with colours that it has read. */
export const look = $state({ theme: '' })

export function applyTheme(): void {
  const theme = settings.theme === 'system' ? (dark.matches ? 'dark' : 'light') : settings.theme
  document.documentElement.dataset.theme = theme
  look.theme = theme
}

let stands = '' // in the browser's storage, as this tab has it

/** adopt takes over what another tab has stored, and does not store it again: two tabs would answer each other for ever. */
export function adopt(changed: Partial<Settings>): void {
  Object.assign(settings, changed)
  stands = JSON.stringify(settings)
}

/** keepSettings stores every change, and dresses the page. */
export function keepSettings(): void {
  applyTheme()
  dark.addEventListener('change', applyTheme)
  $effect.root(() => {
    $effect(() => {
      const text = JSON.stringify(settings)
      if (text !== stands) localStorage.setItem(place, (stands = text))
      applyTheme()
    })
  })
}
