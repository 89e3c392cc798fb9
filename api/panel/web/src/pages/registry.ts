import type { Kinds } from '../api/kinds'
import { isWritable, listHref, objectHref } from '../form/href'
import { match } from '../route.svelte'
import { type Area, type PageRoute, sections } from './area'

/** areas are all that the folders beside this file declare, in the order of the navigation. */
export const areas: Area[] = Object.values(import.meta.glob<{ default: Area }>('./*/area.ts', { eager: true }))
  .map((module) => module.default)
  .sort((a, b) => sections.indexOf(a.section) - sections.indexOf(b.section) || a.order - b.order)

/** find is the page of a path, and the names in it. A generic page belongs to the area of its :kind. */
export function find(path: string): { page: PageRoute; names: Record<string, string>; area: Area } | undefined {
  for (const area of areas) {
    for (const page of area.pages) {
      const names = match(page.path, path)
      if (!names) continue
      if (!names.kind) return { page, names, area }
      return isWritable(names.kind) ? { page, names, area: areaOf(names.kind) ?? area } : undefined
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
  return isWritable(kind) ? objectHref(kind, name, tenant) : undefined
}

/** areaOf is the area that a kind belongs to. */
export function areaOf(kind: string): Area | undefined {
  return areas.find((area) => area.kind === kind || kind in (area.lists ?? {}) || area.objects?.some((one) => one.kind === kind))
}

/** listOf is the page that lists the objects of a kind. */
export function listOf(kind: keyof Kinds): string {
  const area = areaOf(kind)
  return area?.lists?.[kind] ?? area?.href ?? listHref(kind)
}
