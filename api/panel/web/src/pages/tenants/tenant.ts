import type { Act } from '../../act/act.svelte'
import { flags } from '../../act/flags'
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

export function suspendTenant(name: string): Act {
  return {
    title: t.suspendTitle(name),
    about: t.suspendAbout,
    verb: t.suspend,
    done: t.suspendedDone,
    danger: true,
    choices: [{ name: 'reason', label: t.reason, hint: t.reasonHint, value: '' }],
    steps: [{ name, change: ({ reason }) => ({ method: 'POST', path: `/v1/tenants/${name}/suspend`, body: { reason } }) }],
    command: (_, { reason }) => ['tenant', 'suspend', name, ...flags({ reason })],
  }
}

export function resumeTenant(name: string): Act {
  return {
    title: t.resumeTitle(name),
    about: t.resumeAbout,
    verb: t.resume,
    done: t.resumed,
    steps: [{ name, change: { method: 'POST', path: `/v1/tenants/${name}/resume` } }],
    command: () => ['tenant', 'resume', name],
  }
}
