import createClient, { type Middleware } from 'openapi-fetch'
import { wordsOf } from '../parts/fields'
import { plainError, verbatim } from '../parts/labels'
import t from '../texts/en/problems'
import { inRegion, region } from './region'
import type { components, paths } from './schema'

/** The objects of the API by name, as api.Objects['VM']. */
export type Objects = components['schemas']
export type ProblemBody = Objects['Problem']

type Refusal = Partial<ProblemBody> & { message: string }

const reasonOf = ({ message, allowed, message_hint }: Refusal): string =>
  message_hint ?? (allowed ? t.allowed(message, verbatim(allowed)) : message)

/** lineOf words a refusal from its code and fields, with its hint in place of the advice for the CLI. */
function lineOf(refusal: Refusal): string {
  const { code, kind, key, field, allowed } = refusal
  const object = kind && [wordsOf(kind), key?.replace(/^default\//, '')].filter(Boolean).join(' ')
  const resource = code === 'limit' && field?.startsWith('quota.') && field.slice('quota.'.length)
  const label = field && (t.fields[`${kind}.${field}`] ?? wordsOf(field))
  const reason = [object, label, plainError(reasonOf(refusal))].filter(Boolean).join(': ')
  const text = resource && key && allowed ? t.quota(key, wordsOf(resource), allowed) : reason
  return [text, stepOf(refusal)].filter(Boolean).join(text.endsWith('.') ? ' ' : '; ')
}

const stepOf = ({ next = '', override, hint, command }: Refusal): string => plainError(override?.hint ?? hint ?? (command ? '' : next))

/** Problem is an error that the API answered, or that kept it from answering. Its message is worded for the panel. */
export class Problem extends Error {
  readonly body: Refusal
  /** The options of the request that avoid the refusal. */
  readonly options: string[]
  /** The server's own words, with their commands and field names. */
  readonly original: string
  constructor(body: Refusal) {
    const all = [body, ...(body.details ?? [])]
    const options = all.flatMap((one) => one.override?.option ?? [])
    super(all.map(lineOf).join('\n'))
    this.original = body.detail || [body.message, body.next].filter(Boolean).join('; ')
    this.body = { ...body, next: stepOf(body) }
    this.options = options
    this.name = 'Problem'
  }
  get code(): string {
    return this.body.code ?? 'unavailable'
  }
  get status(): number {
    return this.body.status ?? 0
  }
  /** What is wrong with each field, by its name in the API. */
  get fields(): Record<string, string> {
    const found: Record<string, string> = {}
    for (const one of this.body.details?.length ? this.body.details : [this.body]) {
      if (one?.field) found[one.field] = reasonOf(one)
    }
    return found
  }
}

/** problemOf makes one of whatever was thrown. */
export function problemOf(cause: unknown): Problem {
  if (cause instanceof Problem) return cause
  const message = cause instanceof Error ? cause.message : String(cause)
  return new Problem({ message, code: 'unavailable' })
}

/** What every request carries; the session fills it in. */
export const credentials = {
  csrf: '',
  /** Called when the API does not know the caller any more. */
  lost: () => {},
}

/** The headers of every read: a node without quorum answers from its last known state, where the route allows it. */
export const lastKnown = { 'X-Debvisor-Last-Known': 'true' }

const carry: Middleware = {
  async onRequest({ request }) {
    if (request.method === 'GET') for (const [name, value] of Object.entries(lastKnown)) request.headers.set(name, value)
    if (request.method !== 'GET' && credentials.csrf) request.headers.set('X-CSRF-Token', credentials.csrf)
    if (!region) return request
    const { method, headers, signal, url } = request
    const body = method === 'GET' ? undefined : await request.blob()
    return new Request(inRegion(url.slice(location.origin.length)), { method, headers, signal, body })
  },
  async onResponse({ response, schemaPath }) {
    if (response.ok) return
    const problem = await readProblem(response)
    if (response.status === 401 && schemaPath !== '/v1/session' && schemaPath !== '/v1/sessions') credentials.lost()
    throw problem
  },
  onError() {
    throw new Problem({ message: t.silent, code: 'unavailable', next: t.silentNext })
  },
}

export async function readProblem(response: Response): Promise<Problem> {
  try {
    return new Problem((await response.json()) as ProblemBody)
  } catch {
    return new Problem({ message: t.status(response.status, response.statusText), status: response.status })
  }
}

/** api calls every route with its types: api.GET('/v1/vms', …). What fails throws a Problem. */
export const api = createClient<paths>({ baseUrl: location.origin })
api.use(carry)

/** data takes the answer of a call, which is there unless the call threw. */
export async function data<T>(call: Promise<{ data?: T }>): Promise<T> {
  return (await call).data as T
}

/** A change as data, so that a dialog can plan it, show it as a command, and send it. */
export interface Change {
  method: 'POST' | 'PUT' | 'PATCH' | 'DELETE'
  path: string // with its names in it, as /v1/vms/web/stop
  query?: Record<string, string>
  body?: unknown
  ifMatch?: string // ETag, or *
  ifNoneMatch?: '*' // only where nothing is yet
  acceptLoss?: boolean // the user has confirmed a plan that loses data
  hidden?: string[] // fields of the body that are never shown, such as passwords
}

export function addressOf(change: Change, plan = false): string {
  const query = new URLSearchParams({ ...change.query, ...(plan ? { plan: 'true' } : {}) }).toString()
  return inRegion(change.path) + (query ? `?${query}` : '')
}

/** The header with which a change may permanently destroy data that it does not name. */
export const acceptLossHeader = 'X-Debvisor-Accept-Data-Loss'

/** The frame fills it in. */
export const consent = {
  /** Asks whether the user accepts losses that no confirmation has shown. */
  ask: async (_losses: string[]): Promise<boolean> => false,
}

type Sent<T> = Promise<{ answer: T; index: number }>
type SendOptions = { plan?: boolean; key?: string }

/** send carries a change out, or with plan tells what it would do. If the change would lose data, it asks the user. */
export async function send<T>(change: Change, options: SendOptions = {}): Sent<T> {
  try {
    return await sendOnce(change, options)
  } catch (cause) {
    if (!(cause instanceof Problem) || !cause.options.includes('accept_data_loss')) throw cause
    if (!(await consent.ask((cause.body.details ?? []).flatMap((loss) => loss?.message_hint ?? loss?.message ?? [])))) throw cause
    return sendOnce({ ...change, acceptLoss: true }, options)
  }
}

async function sendOnce<T>(change: Change, options: SendOptions): Sent<T> {
  const headers: Record<string, string> = {}
  if (credentials.csrf) headers['X-CSRF-Token'] = credentials.csrf
  if (change.body !== undefined) headers['Content-Type'] = 'application/json'
  if (change.ifMatch) headers['If-Match'] = change.ifMatch
  if (change.ifNoneMatch) headers['If-None-Match'] = change.ifNoneMatch
  if (change.acceptLoss) headers[acceptLossHeader] = 'true'
  if (options.key) headers['Idempotency-Key'] = options.key
  let response: Response
  try {
    response = await fetch(addressOf(change, options.plan), { method: change.method, headers, body: change.body === undefined ? undefined : JSON.stringify(change.body) })
  } catch {
    if (options.plan) throw new Problem({ message: t.silent, code: 'unavailable', next: t.silentNext })
    throw new Problem({ message: t.lost, code: 'unknown', next: t.lostNext, request_id: options.key })
  }
  if (response.status === 401) credentials.lost()
  if (!response.ok) throw await readProblem(response)
  const text = await response.text()
  return { answer: (text ? JSON.parse(text) : undefined) as T, index: Number(response.headers.get('X-Debvisor-Index') ?? 0) }
}
