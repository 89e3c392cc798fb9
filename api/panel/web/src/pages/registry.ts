import { match } from '../route.svelte'
import type { Area, PageRoute } from './area'

const sections = ['cluster', 'compute', 'resources', 'operations', 'access', 'system']

/** areas are all that the folders beside this file declare, in the order of the navigation. */
export const areas: Area[] = Object.values(import.meta.glob<{ default: Area }>('./*/area.ts', { eager: true }))
  .map((module) => module.default)
  .sort((a, b) => sections.indexOf(a.section) - sections.indexOf(b.section) || a.order - b.order)

/** find is the page of a path, and the names in it. */
export function find(path: string): { page: PageRoute; names: Record<string, string>; area: Area } | undefined {
  for (const area of areas) {
    for (const page of area.pages) {
      const names = match(page.path, path)
      if (names) return { page, names, area }
    }
  }
  return undefined
}

/** hrefOf is where an object is shown; nothing when no page shows its kind. */
export function hrefOf(kind: string, name: string, tenant?: string): string | undefined {
  for (const area of areas) {
    const found = area.objects?.find((one) => one.kind === kind)
    if (found) return found.href(name, tenant)
  }
  return undefined
}
