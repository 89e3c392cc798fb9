import type { Objects } from '../../api/client'
import t from '../../texts/en/images'

/** CatalogEntry is a built-in cloud image. */
export type CatalogEntry = NonNullable<Objects['Catalog']['items']>[number]

/** Medium is how a VM can use an image. */
export type Medium = 'disk' | 'iso' | 'kernel'

/** headBytes includes the first volume descriptor of an ISO. */
export const headBytes = 0x8006

/** mediumOf identifies a raw image by its first bytes. A boot sector proves nothing: hybrid ISOs and Linux kernels have one too. */
export function mediumOf(head: Uint8Array): Medium {
  const has = (at: number, magic: string): boolean => String.fromCharCode(...head.subarray(at, at + magic.length)) === magic
  if (has(0x8001, 'CD001') || has(0x8001, 'BEA01')) return 'iso' // ISO 9660, or UDF alone
  const initrd = ['070701', '\x1f\x8b', '\x28\xb5\x2f\xfd', '\xfd7zXZ'].some((magic) => has(0, magic)) // cpio, gzip, zstd, xz
  return initrd || has(0x202, 'HdrS') ? 'kernel' : 'disk'
}

/** Offer is an image that a tenant can use. */
export interface Offer {
  name: string
  origin: 'own' | 'shared' | 'catalog'
  label: string
  medium: Medium | undefined // undefined while its import has not determined the format
  ready: boolean // a node is known to have the file
  created: number
  imported?: boolean // the disk of an imported VM, with that VM's data and identity
}

/** visible applies the server's precedence: of several offers with one name, the first wins. */
export function visible(offers: readonly Offer[]): Offer[] {
  return offers.filter((offer, i) => offers.findIndex(({ name }) => name === offer.name) === i)
}

/** preselected is the newest image that is ready, preferring the tenant's own. It never starts a download. */
export function preselected(offers: readonly Offer[], medium: Medium): string {
  const usable = offers.filter((offer) => offer.ready && !offer.imported && offer.medium === medium)
  return usable.sort((a, b) => Number(b.origin === 'own') - Number(a.origin === 'own') || b.created - a.created)[0]?.name ?? ''
}

const omittedMax = 3

/** omittedISOs says which images an ISO picker omits and why, the newest first; undefined if it omits none. */
export function omittedISOs(offers: readonly Offer[]): string | undefined {
  const omitted = offers.filter(({ origin, medium }) => origin !== 'catalog' && medium !== 'iso').sort((a, b) => b.created - a.created)
  const reasons: Record<string, string> = t.notISO
  const named = omitted.slice(0, omittedMax).map(({ name, medium = 'unknown' }) => `${name} (${reasons[medium]})`)
  if (omitted.length > omittedMax) named.push(t.omittedMore(omitted.length - omittedMax))
  return named.length ? t.omitted(named.join(', ')) : undefined
}

/** isFeed reports whether an image only stores the vulnerability feed. */
export function isFeed({ tenant, name, labels }: Objects['Image']): boolean {
  return tenant === 'default' && name.startsWith('vuln-feed-') && labels?.['vuln-feed'] === 'true'
}
