import { type Kinds, kinds } from '../api/kinds'

export type Kind = keyof Kinds

/** Kinds whose creation takes more than storing the object, and the pages that do it. */
const guided: Partial<Record<Kind, string>> = {
  backup_store: '/setup/backups',
  image: '/images/fetch',
  tenant: '/setup/tenant',
  vm: '/vms/new',
}

export function isWritable(kind: string): kind is Kind {
  return kinds[kind as Kind]?.writable === true
}

const pathOf = (kind: Kind, name: string, tenant = 'default'): string => `${kind}/${kinds[kind].tenantScope ? tenant : '-'}/${name}`

export const listHref = (kind: Kind): string => `/objects/${singletonOf(kind) ? pathOf(kind, 'cluster') : kind}`
export const objectHref = (kind: Kind, name: string, tenant?: string): string => `/objects/${pathOf(kind, name, tenant)}`
export const editHref = (kind: Kind, name: string, tenant?: string): string => `/edit/${pathOf(kind, name, tenant)}`

/** createHref leads to the form for a new object. `preset` has initial values, as the API takes them. */
export function createHref(kind: Kind, preset?: object): string {
  if (preset) return `/new/${kind}?${new URLSearchParams({ preset: JSON.stringify(preset) })}`
  return guided[kind] ?? `/new/${kind}`
}

/** singletonOf is the name of the only object that a kind of settings can have; undefined for other kinds. */
export const singletonOf = (kind: Kind): string | undefined => (kinds[kind].plural === kind ? 'cluster' : undefined)
