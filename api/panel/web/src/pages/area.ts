import type { Component } from 'svelte'
import type { Kinds } from '../api/kinds'
import type { IconName } from '../parts/icons'

/** Section orders pages in the navigation. The first three are always visible; the others are collapsible groups. */
export type Section = 'cluster' | 'compute' | 'resources' | 'operations' | 'access' | 'system'

/** PageRoute is one page: its path, with names such as :name, and what draws it. */
export interface PageRoute {
  path: string // as /vms/:tenant/:name/:tab?
  // The named parts of the path are the component's properties.
  load: () => Promise<{ default: Component<any> }>
}

/** Command is something that the palette offers. */
export interface Command {
  title: string
  synonyms?: string // other words that find it in the search, separated by spaces
  icon?: IconName
  run: () => void
}

/** Deed is something that the palette offers to do with an object. */
export interface Deed {
  title: string
  synonyms?: string // other words that find it in the search, separated by spaces
  icon: IconName
  fits?: (name: string, tenant: string) => boolean // as the object is now; left out: always
  run: (name: string, tenant: string) => void
}

/**
 * Area is what a folder in pages adds to the panel: its file area.ts exports
 * one. Nothing else has to be edited for a page to be there.
 */
export interface Area {
  section: Section
  order: number // within the section
  title: string
  icon: IconName
  href: string // of its first page
  kind?: string // without the right to list it, the area is not in the navigation
  /** Other kinds that belong here, each with the page that lists it. */
  lists?: Partial<Record<keyof Kinds, string>>
  unlisted?: boolean // not in the navigation: another page links to it
  pages: PageRoute[]
  commands?: Command[]
  /** Where an object of this kind is shown, for the palette and for links. */
  objects?: {
    kind: string
    href: (name: string, tenant?: string) => string
    deeds?: Deed[]
    addresses?: (name: string, tenant: string) => (string | undefined)[] // IP and MAC addresses that find it in the palette
    apart?: boolean // the palette has none of them
  }[]
}
