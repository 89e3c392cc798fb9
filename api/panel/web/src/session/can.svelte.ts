import { SvelteMap } from 'svelte/reactivity'
import { api, data } from '../api/client'
import { region } from '../api/region'
import { live } from '../live/store.svelte'
import t from '../texts/en/session'
import { session } from './session.svelte'

export interface Answer {
  allowed: boolean
  reason: string
}

const unknown: Answer = { allowed: true, reason: '' } // the API decides in any case
const looking = ['read', 'list', 'console'] // all other verbs need a quorum

const answers = new SvelteMap<string, Answer & { round: number }>()
let round = $state(0) // grows when rights may have changed

/** withoutQuorum says why nothing can be changed now; nothing while the cluster has a quorum. */
export const withoutQuorum = (): string | undefined => (live.link === 'read-only' ? t.needsQuorum : undefined)

/**
 * can tells whether the caller may do something, and why not. Until the API has
 * answered it says yes. A change of roles or of the caller's rights asks anew.
 */
export function can(verb: string, kind: string, tenant = session.tenants[0] ?? '', name = ''): Answer {
  const reason = looking.includes(verb) ? undefined : withoutQuorum()
  if (reason) return { allowed: false, reason }
  if (session.admin && !region) return unknown
  const question = { verb, kind, tenant, name }
  const known = answers.get(keyOf(question))
  if (known?.round !== round) queueMicrotask(() => void ask(question))
  return known ?? unknown
}

/** refusal is why the caller may not do something; nothing when it may. */
export function refusal(verb: string, kind: string, tenant?: string, name = ''): string | undefined {
  const { allowed, reason } = can(verb, kind, tenant, name)
  return allowed ? undefined : reason
}

type Question = { verb: string; kind: string; tenant: string; name: string }

const keyOf = ({ verb, kind, tenant, name }: Question): string => [verb, kind, tenant, name].join(' ')
const askedMax = 100 // at once

let open = new Map<string, Question>()
let asking: Promise<void> | undefined

/** ask has a question answered, together with all others of the same moment. */
async function ask(question: Question): Promise<void> {
  if (answers.get(keyOf(question))?.round === round) return
  open.set(keyOf(question), question)
  await (asking ??= Promise.resolve().then(askAll))
}

async function askAll(): Promise<void> {
  const now = round
  const all = [...open.values()]
  open = new Map()
  asking = undefined
  for (let i = 0; i < all.length; i += askedMax) {
    const questions = all.slice(i, i + askedMax)
    const found = await data(api.POST('/v1/can-i', { body: { questions } })).then(
      (answer) => answer.answers ?? [],
      () => [],
    )
    for (const [at, one] of questions.entries()) answers.set(keyOf(one), { allowed: found[at]?.allowed ?? true, reason: found[at]?.reason ?? '', round: now })
  }
}

// What the caller may not see is not asked for: the journal would tell of attempts.
live.refused = async (kind) => {
  if (!region && (session.admin || kind === 'session')) return undefined // one's own are always to be seen
  const question = { verb: 'read', kind, tenant: session.tenants[0] ?? '', name: '' }
  await ask(question)
  const answer = answers.get(keyOf(question))
  return answer && !answer.allowed ? answer.reason : undefined
}

// The stream of whoever may do something else than before ends, and it is asked anew who they are.
session.onChange(() => round++)
live.onRecord((record) => {
  if (record.changes?.some((change) => change.kind === 'role')) round++
})
