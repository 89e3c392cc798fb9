import { act } from '../../act/act.svelte'
import type { Objects } from '../../api/client'
import type { Condition } from '../../parts/condition'
import type { Tone } from '../../parts/tone'
import t from '../../texts/en/hostconfigs'

const tones: Record<string, Tone> = { complete: 'good', applied: 'good', failed: 'bad', rolled_back: 'warn', pending: 'idle', skipped: 'idle', failing: 'bad', drifted: 'warn', unknown: 'idle' }

/** stateOf is how the state of a rollout or of one of its nodes is shown. */
export function stateOf(of: { state: string; paused?: boolean } | undefined): { tone: Tone; text: string } {
  if (!of) return { tone: 'idle', text: '' }
  return of.paused ? { tone: 'warn', text: t.paused } : { tone: tones[of.state] ?? 'busy', text: t.states[of.state] ?? of.state }
}

/** healthOf is stateOf, unless that would hide the worst condition. */
export function healthOf(of: Parameters<typeof stateOf>[0], [worst]: Condition[]): { tone: Tone; text: string } {
  const shown = stateOf(of)
  if (worst?.state !== 'failing') return shown.tone === 'good' && worst?.state !== 'ok' ? stateOf({ state: 'unknown' }) : shown
  if (of?.state === 'rolled_back' || of?.state === 'failed') return { ...shown, tone: 'bad' }
  return stateOf({ state: worst.code === 'host_config_drifted' ? 'drifted' : 'failing' })
}

/** progressOf counts the nodes that have the target version, for a Meter. */
export function progressOf(rollout: Objects['HostRollout'] | undefined, nodes: Objects['HostState'][]) {
  const used = nodes.filter((node) => node.version && node.version === rollout?.target).length
  return { label: t.versionOf(rollout?.target ?? 0), used, whole: nodes.length, text: t.progress(used, nodes.length), calm: true }
}

export function steer(name: string, verb: keyof typeof t.verbs, to?: number): void {
  act({
    title: `${t.verbs[verb]}: ${name}${to ? ` (${t.versionOf(to)})` : ''}`,
    about: t.explained[verb],
    verb: t.verbs[verb],
    done: t.done[verb],
    steps: [{ name, change: { method: 'POST', path: `/v1/host_configs/${name}/${verb}`, body: to ? { to } : undefined } }],
    command: () => ['host-config', verb === 'scan' ? 'drift' : verb, name, ...(to ? ['--to', String(to)] : [])],
  })
}
