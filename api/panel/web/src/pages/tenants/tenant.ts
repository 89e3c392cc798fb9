import type { Act } from '../../act/act.svelte'
import type { Objects } from '../../api/client'
import { bytes, number } from '../../format'
import t from '../../texts/en/tenants'

type Tenant = Objects['Tenant']

/** amount writes what is used of a resource. */
export function amount(resource: string, n: number): string {
  return resource.endsWith('_bytes') ? bytes(n) : number(n)
}

export function deleteTenants(tenants: Tenant[], then?: () => void): Act {
  const names = tenants.map((one) => one.name)
  return {
    title: t.deleteTitle(names.join(', ')),
    verb: t.delete,
    done: t.deleted(names.join(', ')),
    danger: true,
    steps: tenants.map((one) => ({ name: one.name, change: { method: 'DELETE', path: `/v1/tenants/${one.name}`, ifMatch: `"${one.modified}"` }, undo: { kind: 'tenant', name: one.name } })),
    command: () => ['tenant', 'delete', ...names],
    then,
  }
}

export function eraseTenant(name: string, then: () => void): Act {
  return {
    title: t.deleteTitle(name),
    about: t.eraseAbout,
    verb: t.erase,
    done: t.deleted(name),
    danger: true,
    confirm: name,
    steps: [{ name, change: { method: 'POST', path: `/v1/tenants/${name}/erase` } }],
    command: () => ['tenant', 'erase', name],
    then,
  }
}
