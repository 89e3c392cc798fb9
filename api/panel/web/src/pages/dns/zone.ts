import { act } from '../../act/act.svelte'
import type { Objects } from '../../api/client'
import type { Stored } from '../../form/schema'
import { route } from '../../route.svelte'
import t from '../../texts/en/dns'
import objects from '../../texts/en/objects'

export type Zone = Objects['DNSZone']

/** How often the page asks for what the event stream does not bring, in ms. */
export const refreshEvery = 3_000

export const zonePath = (zone: Zone, part: string): string => `/v1/dns_zones/${zone.name}/${part}`

const tenantOf = (zone: Zone): { tenant: string } => ({ tenant: zone.tenant ?? 'default' })
const commandOf = (zone: Zone, verb: string): string[] => ['dns', 'zone', verb, zone.name, '--tenant', tenantOf(zone).tenant]

export function rotateKey(zone: Zone): void {
  act({
    title: t.rotateTitle(zone.domain),
    verb: t.rotate,
    done: t.rotated,
    steps: [{ name: zone.name, change: { method: 'POST', path: zonePath(zone, 'rotate-key'), query: tenantOf(zone) } }],
    command: () => commandOf(zone, 'rotate-key'),
  })
}

export function confirmDS(zone: Zone, status: Objects['DNSSECStatus']): void {
  const removed = status.phase === 'disabling'
  const tag = status.keys?.at(-1)?.tag
  const body = removed ? { removed } : { key_tag: tag }
  act({
    title: removed ? t.confirmRemoved : t.confirmAdded(tag),
    about: t.confirmRisk,
    verb: t.confirm,
    done: t.confirmed,
    danger: true,
    steps: [{ name: zone.name, change: { method: 'POST', path: zonePath(zone, 'confirm-ds'), query: tenantOf(zone), body } }],
    command: () => [...commandOf(zone, 'ds'), '--confirm'],
  })
}

/** deleteZone deletes a zone together with its records, because the API refuses a zone that has any. */
export function deleteZone(zone: Zone, records: readonly Stored[]): void {
  const deletion = (kind: string, { tenant, name, modified }: Stored) => ({ op: `${kind}.delete`, body: { tenant, name, modified } })
  const operations = [...records.map((record) => deletion('dns_record', record)), deletion('dns_zone', zone)]
  act({
    title: t.deleteTitle(zone.name),
    verb: objects.delete,
    done: objects.deleted,
    danger: true,
    confirm: zone.name,
    steps: [{ name: zone.name, change: { method: 'POST', path: '/v1/apply', body: { operations } } }],
    command: () => commandOf(zone, 'delete'),
    then: () => route.go('/networks/dns'),
  })
}
