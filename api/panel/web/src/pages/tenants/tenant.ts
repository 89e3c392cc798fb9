import type { Act } from '../../act/act.svelte'
import type { Objects } from '../../api/client'
import { bytes, number } from '../../format'
import type { Body, Input } from '../../parts/form'
import parts from '../../texts/en/parts'
import t from '../../texts/en/tenants'

type Tenant = Objects['Tenant']

export function inputsOf(tenants: readonly Tenant[], name = ''): Input[] {
  return [
    { field: 'name', label: t.name, required: true },
    { field: 'description', label: t.description },
    {
      field: 'parent',
      label: t.parent,
      hint: t.parentHint,
      type: 'choice',
      options: [{ value: '', label: t.noParent }, ...tenants.filter((one) => one.name !== name).map((one) => ({ value: one.name }))],
    },
  ]
}

export const quotaInputs: Input[] = Object.entries(t.resources).map(([field, label]) => ({ field: `quota.${field}`, label, type: field.endsWith('_bytes') ? 'size' : 'number' }))

export const priceInputs: Input[] = [
  { field: 'price_book', label: t.priceBook, hint: t.priceBookHint },
  { field: 'price.currency', label: t.currency, hint: t.currencyHint },
  ...Object.entries(t.prices).map(([field, label]) => ({ field: `price.${field}`, label })),
]

/** amount writes what is used of a resource. */
export function amount(resource: string, n: number): string {
  return resource.endsWith('_bytes') ? bytes(n) : number(n)
}

export function createTenant(body: Body, then?: () => void): Act {
  const name = String(body.name)
  const bounds = !!body.quota || !!body.price || !!body.price_book
  return {
    title: t.create,
    verb: t.create,
    done: t.created(name),
    steps: [{ name, change: { method: 'POST', path: '/v1/tenants', body }, undo: { kind: 'tenant', name } }],
    command: () =>
      bounds
        ? ['apply', '-f', `${name}.hcl`]
        : ['tenant', 'create', name, ...(body.description ? ['--description', String(body.description)] : []), ...(body.parent ? ['--parent', String(body.parent)] : [])],
    then,
  }
}

export function changeTenant(tenant: Tenant, body: Body): Act {
  const { name } = tenant
  return {
    title: t.editTitle(name),
    verb: parts.save,
    done: t.changed(name),
    steps: [{ name, change: { method: 'PUT', path: `/v1/tenants/${name}`, ifMatch: `"${tenant.modified}"`, body }, undo: { kind: 'tenant', name } }],
    command: () => ['apply', '-f', `${name}.hcl`],
  }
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
