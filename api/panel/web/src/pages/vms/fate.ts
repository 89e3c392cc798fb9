import { type Objects, api, data } from '../../api/client'
import { duration } from '../../format'
import type { Tone } from '../../parts/tone'
import standbyTexts from '../../texts/en/standby'
import { one } from '../../texts/en/vms'

export type Fate = Objects['Fate']

/** fates asks what becomes of VMs when their hosts are lost: of one VM, or of all of a node. */
export async function fates(query: { tenant: string; vm: string } | { tenant: '*'; lost: string }): Promise<Fate[]> {
  return (await data(api.GET('/v1/fates', { params: { query } }))).items ?? []
}

/** fateOf says it in a few words. */
export function fateOf({ survives, to = '', after_ns = 0, loss_ns, lock_wait_unknown }: Fate): { tone: Tone; text: string } {
  const loss = loss_ns ? standbyTexts.losing(duration(loss_ns / 1e9)) : ''
  const locks = lock_wait_unknown ? one.afterLocks : ''
  return survives ? { tone: 'good', text: one.starts(to, duration(after_ns / 1e9)) + locks + loss } : { tone: 'warn', text: one.staysDown }
}
