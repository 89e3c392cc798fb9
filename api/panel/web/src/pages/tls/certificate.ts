import { act } from '../../act/act.svelte'
import type { Objects } from '../../api/client'
import type { Tone } from '../../parts/tone'
import t from '../../texts/en/tls'

export type CertificateKind = keyof typeof t.types
type CertificateState = Objects['CertificateState']

export function statesOf(all: readonly CertificateState[], kind: CertificateKind, name: string): CertificateState[] {
  return all.filter((one) => one.certificate === name && !one.node === (kind === 'acme_certificate'))
}

/** worstOf is how the worst of some states is shown. */
export function worstOf(states: CertificateState[]): { tone: Tone; text: string } {
  if (states.some((one) => one.failures && one.renew_at)) return { tone: 'bad', text: t.states.failed }
  if (states.some((one) => one.not_after && Date.parse(one.not_after) < Date.now())) return { tone: 'bad', text: t.states.expired }
  if (states.some((one) => !one.renew_at)) return { tone: 'busy', text: t.states.pending }
  return states.length ? { tone: 'good', text: t.states.valid } : { tone: 'idle', text: t.states.unused }
}

export function renew(kind: CertificateKind, name: string): void {
  act({
    title: `${t.renew}: ${name}`,
    about: t.renewAbout,
    verb: t.renew,
    done: t.renewing,
    steps: [{ name, change: { method: 'POST', path: `/v1/${kind}s/${name}/renew` } }],
    command: () => [kind.replace('_certificate', '-cert'), 'renew', name],
  })
}
