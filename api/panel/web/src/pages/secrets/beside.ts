// A secret that a form stores together with the object that refers to it.
import type { Plan } from '../../act/act.svelte'
import { type Change, api, data, problemOf, send } from '../../api/client'
import { encode } from './value'

export interface NewSecret {
  name: string
  tenant?: string
  description: string
}

const pathOf = ({ path, query }: Change): string => (query ? `${path}?${new URLSearchParams(query as Record<string, string>)}` : path)

function put({ name, tenant, description }: NewSecret, value: string): Change {
  const query = tenant ? { tenant } : undefined
  return { method: 'PUT', path: `/v1/secrets/${name}/value`, query, body: { description, value: encode(value) } }
}

/** planBoth uses a placeholder, so that the value is sent only once. */
export function planBoth(secret: NewSecret, change: Change): Promise<Plan> {
  const requests = [put(secret, secret.name), change].map((one) => {
    return { method: one.method, path: pathOf(one), body: one.body, if_match: one.ifMatch }
  })
  return data(api.POST('/v1/plan', { body: { requests } }))
}

function mayPlan(secret: NewSecret): Promise<boolean> {
  return send(put(secret, secret.name), { plan: true }).then(
    () => true,
    (refusal) => problemOf(refusal).code !== 'forbidden',
  )
}

/** store stores the secret, unless the plan of both is refused. A role may create secrets without the permission to plan them. */
export async function store(secret: NewSecret, value: string, change: Change): Promise<void> {
  try {
    await planBoth(secret, change)
  } catch (refusal) {
    if (await mayPlan(secret)) throw refusal
  }
  await send(put(secret, value))
}

/** discard deletes the secret after its object was refused. The cluster keeps a secret that is in use. */
export async function discard({ name, tenant }: NewSecret): Promise<void> {
  const query = tenant ? { tenant } : undefined
  await send({ method: 'DELETE', path: `/v1/secrets/${name}`, query }).catch(() => {}) // the list marks it as unused
}
