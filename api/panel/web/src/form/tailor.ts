// The forms of everyday kinds depart from their schemas here: they get inputs of their own, and accept what people usually type.
import { plain } from '../act/wording'
import type { Body } from '../parts/form'
import t from '../texts/en/inputs'
import { nightly } from './schedule'
import { type Field, labelOf } from './schema'

export const scheduleFields = ['cron', 'every_ns', 'at', 'time_zone'] as const

/** Overrides change top-level fields, by name. */
export type Overrides = Record<string, Partial<Field>>

/** labelsIn maps the JSON and HCL names of fields, at any depth, to their labels in quotation marks. */
export function labelsIn(fields: readonly Field[]): Record<string, string> {
  const own = fields.flatMap((field) => [field.name, field.hcl ?? field.name].map((name) => [name, `“${labelOf(field)}”`]))
  return Object.assign({}, ...fields.map((field) => labelsIn(field.fields ?? [])), Object.fromEntries(own))
}

function inputOf(field: Field, siblings: readonly Field[]): Partial<Field> {
  if (scheduleFields.some((name) => name === field.name) && siblings.some(({ name }) => name === 'cron')) {
    return { input: field.name === 'cron' ? 'schedule' : 'none', one_of: undefined, when: undefined }
  }
  if (field.type === 'text' && ['nfs', 'smb'].includes(field.name)) return { input: 'share' }
  return field.list && field.refers === 'vm' ? { input: 'vms' } : {}
}

/** withoutHCL writes the example of a map as its rows look in a form. */
function withoutHCL(help: string): string {
  return help.replace('HCL attribute', 'setting').replace(/\{ (.+?) \}/g, (_, pairs: string) => pairs.replaceAll('"', ''))
}

function withInputs(fields: readonly Field[], labels: Record<string, string>): Field[] {
  return fields.map((field) => ({
    ...field,
    ...inputOf(field, fields),
    help: field.help && plain(withoutHCL(field.help), labels),
    fields: field.fields && withInputs(field.fields, labels),
  }))
}

/** A new pool offers NFS as a driver. The API stores it as a directory with an export. */
function newPool(fields: readonly Field[], chosen: unknown): Overrides {
  const driver = fields.find(({ name }) => name === 'driver')
  return {
    driver: { enum: [...new Set(['dir', 'nfs', ...(driver?.enum ?? [])])], titles: { ...driver?.titles, nfs: t.share.pool } },
    nfs: { when: { field: 'driver', values: ['nfs'] }, required: true },
    path: chosen === 'nfs' ? { ...t.share.mountPoint, when: undefined, common: false } : {},
    revoke_locks: chosen === 'nfs' ? { when: undefined, common: true } : {},
  }
}

function overridesOf(kind: string, fields: readonly Field[], stored: Body | undefined, driver: unknown): Overrides {
  switch (kind) {
    case 'alert_rule':
      return { metric: { input: 'metric', help: undefined } }
    case 'backup_policy':
      return { cron: { initial: nightly.cron }, time_zone: { initial: nightly.time_zone } }
    case 'backup_store':
      return { nfs: { common: !!stored?.nfs }, smb: { common: !!stored?.smb } }
    case 'dns_record':
      return { name: { help: t.recordName } }
    case 'network':
      return { bridge: { input: 'bridge' } }
    case 'pool':
      return stored ? { nfs: { common: !!stored.nfs } } : newPool(fields, driver)
    case 'receiver':
      return { url: { when: fields.find(({ name }) => name === 'url_secret')?.when, help: t.pasted.help } }
    case 'user':
      return { name: { help: t.userName } }
    default:
      return {}
  }
}

/** tailor returns the fields of a form. `stored` is the object that it edits, and `driver` the one that it has selected. */
export function tailor(kind: string, fields: readonly Field[], stored?: object, driver?: unknown): Field[] {
  const overrides = overridesOf(kind, fields, stored as Body | undefined, driver)
  return withInputs(fields, labelsIn(fields)).map((field) => ({ ...field, ...overrides[field.name] }))
}

/** requestOf turns the values of a tailored form into those of the API. A user's name follows api.NameOfAlias, as in the CLI. */
export function requestOf(kind: string, body: Body): Body {
  if (kind === 'pool' && body.driver === 'nfs' && body.nfs) return { ...body, driver: 'dir' }
  if (kind === 'user' && typeof body.name === 'string') return { ...body, name: body.name.replace(/[._@]/g, '-').toLowerCase() }
  return body
}
