import type { Component } from 'svelte'
import type { Kinds } from '../api/kinds'
import type { IconName } from '../parts/icons'

/** sections are the groups of the navigation, in their order. The first area of a section heads it, unless it has a title of its own. */
export const sections = [
  'overview', 'vms', 'nodes', 'storage', 'images', 'networks', 'backups', 'alerts', 'tasks', 'apps', 'security', 'access', 'cluster',
] as const

export type Section = (typeof sections)[number]

/** Link is an entry of the navigation. */
export interface Link {
  title: string
  href: string
  kind?: string // without the permission to list it, the entry is hidden
}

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
  links?: Link[] // other pages of the area that have an entry in the navigation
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
    many?: boolean // too many to download: the palette has the server search them
  }[]
}
