import type { Plan } from '../../act/act.svelte'
import { type Change, Problem, api, data, send } from '../../api/client'
import type { Body } from '../../parts/form'
import t from '../../texts/en/inputs'
import { encode, random } from '../secrets/value'

/** PastedURL is a receiver whose URL is a credential, and is therefore stored as a secret. */
export interface PastedURL {
  body: Body // refers to the secret
  plan: (change: Change) => Promise<Plan>
  prepare: (change: Change) => Promise<Change> // stores the secret
}

/** pastedURL is undefined if the URL stays in the receiver: it is unchanged, unencrypted anyway, or only names a server. */
export function pastedURL({ url, ...receiver }: Body, stored?: object): PastedURL | undefined {
  if (typeof url !== 'string' || (stored && 'url' in stored && stored.url === url)) return undefined
  const { type, name = '' } = receiver
  if (type !== 'slack' && type !== 'teams' && (type !== 'webhook' || !/^https:/i.test(url))) return undefined

  const stem = String(name).toLowerCase().match(/[a-z\d][a-z\d-]{0,50}/)?.[0] ?? type
  const secret = `${stem}-url-${random().slice(0, 6).toLowerCase()}`
  const put = (value: string): Change => {
    return { method: 'PUT', path: `/v1/secrets/${secret}/value`, body: { description: t.pasted.secretOf(String(name)), value: encode(value) } }
  }

  // The plan has a placeholder, so that the URL is sent only once. The code invalid would count the absent url as not filled in yet.
  const plan = async (change: Change): Promise<Plan> => {
    if (!/^https?:\/\/[^\s/@]+(\/\S*)?$/i.test(url)) throw new Problem({ code: 'failed', field: 'url', message: t.pasted.invalid })
    const requests = [put(secret), change].map(({ method, path, body, ifMatch }) => ({ method, path, body, if_match: ifMatch }))
    return data(api.POST('/v1/plan', { body: { requests } }))
  }

  const prepare = async (change: Change): Promise<Change> => {
    await plan(change) // a receiver that is refused leaves no secret
    await send(put(url))
    return change
  }
  return { body: { ...receiver, url_secret: secret }, plan, prepare }
}
