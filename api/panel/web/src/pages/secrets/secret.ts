import { type Act, act } from '../../act/act.svelte'
import { type Objects, Problem } from '../../api/client'
import { type Schedule, cronText } from '../../form/schedule'
import { type Body, type Input, spanOf } from '../../parts/form'
import t from '../../texts/en/secrets'
import { encode } from './value'

type Secret = Objects['Secret']

export function inputsOf(tenants: readonly string[], tenant: string): Input[] {
  return [
    { field: 'name', label: t.name, hint: t.nameHint, required: true },
    { field: 'tenant', label: t.tenant, type: 'choice', options: tenants.map((value) => ({ value })), value: tenant },
    { field: 'description', label: t.description },
    valueInput,
  ]
}

export const valueInput: Input = { field: 'value', label: t.value, hint: t.valueHint, type: 'secret', required: true }

const where = (tenant?: string): string[] => (tenant && tenant !== 'default' ? ['--tenant', tenant] : [])
const keep = (tenant?: string): Record<string, string> => ({ tenant: tenant ?? 'default' })

export function createSecret({ name, tenant, description, value }: Body): Act {
  return {
    title: t.create,
    verb: t.create,
    done: t.created(String(name)),
    steps: [{ name: String(name), change: { method: 'PUT', path: `/v1/secrets/${name}/value`, query: keep(tenant as string), ifNoneMatch: '*', body: { description, value: encode(String(value)) }, hidden: ['value'] } }],
    command: () => ['secret', 'put', String(name), '--create', ...(description ? ['--description', String(description)] : []), ...where(tenant as string)],
  }
}

/** put lets the cluster generate the value if there is none. */
function put(secret: Secret, value?: string): Act['steps'] {
  const { name, tenant, description, labels, modified } = secret
  const content = value === undefined ? { generate: true } : { value: encode(value) }
  const request = { query: keep(tenant), ifMatch: `"${modified}"`, body: { description, labels, ...content }, hidden: ['value'] }
  return [{ name, change: { method: 'PUT', path: `/v1/secrets/${name}/value`, ...request }, undo: { kind: 'secret', name, tenant } }]
}

export function putSecret(secret: Secret, body: Body): Act {
  const { name, tenant } = secret
  return { title: t.putTitle(name), about: t.putAbout, verb: t.put, done: t.wasPut(name), steps: put(secret, String(body.value)), command: () => ['secret', 'put', name, ...where(tenant)] }
}

export function describeSecret(secret: Secret, body: Body): Act {
  const { name, tenant, labels, modified } = secret
  const description = String(body.description ?? '')
  const path = `/v1/secrets/${name}/metadata`
  return {
    title: t.describe,
    verb: t.describe,
    done: t.wasPut(name),
    steps: [{ name, change: { method: 'PUT', path, query: keep(tenant), body: { description, labels, modified } } }],
    command: () => ['secret', 'set', name, '--description', description, ...where(tenant)],
  }
}

export function rotateSecret(secret: Secret): void {
  const { name, tenant } = secret
  act({ title: t.rotateTitle(name), about: t.rotateAbout, verb: t.rotate, done: t.wasPut(name), danger: true, steps: put(secret), command: () => ['secret', 'rotate', name, ...where(tenant)] })
}

export function rotationText({ rotation: { cron, every_ns, time_zone } = {} }: Secret): string {
  if (cron) return `${cronText(cron)} (${time_zone ?? 'UTC'})`
  return every_ns ? t.every(spanOf(every_ns / 1e9)) : t.never
}

export function scheduleSecret({ name, tenant }: Secret, { cron, every_ns, time_zone, incomplete }: Schedule): Act {
  if (incomplete) throw new Problem({ code: 'invalid', message: t.scheduleIncomplete })
  const body = cron ? { cron, time_zone } : { every_ns }
  let flags = every_ns ? ['--every', `${every_ns / 1e9}s`] : ['--off']
  if (cron) flags = ['--cron', cron, ...(time_zone ? ['--time-zone', time_zone] : [])]
  return {
    title: t.schedule,
    verb: t.schedule,
    done: t.wasPut(name),
    steps: [{ name, change: { method: 'PUT', path: `/v1/secrets/${name}/rotation`, query: keep(tenant), body } }],
    command: () => ['secret', 'schedule', name, ...flags, ...where(tenant)],
  }
}

export function deleteSecrets(secrets: Secret[], then?: () => void): void {
  const names = secrets.map((secret) => secret.name).join(', ')
  act({
    title: t.deleteTitle(names),
    verb: t.delete,
    done: t.deleted(names),
    danger: true,
    steps: secrets.map(({ name, tenant, modified }) => ({
      name,
      change: { method: 'DELETE', path: `/v1/secrets/${name}`, query: keep(tenant), ifMatch: `"${modified}"` },
      undo: { kind: 'secret', name, tenant },
    })),
    command: (step) => ['secret', 'delete', step.name, ...where(secrets.find(({ name }) => name === step.name)?.tenant)],
    then,
  })
}
