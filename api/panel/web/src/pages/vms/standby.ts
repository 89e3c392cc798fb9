import { type Act, type Choice, type Chosen, act } from '../../act/act.svelte'
import { tenantFlag } from '../../act/flags'
import type { Objects } from '../../api/client'
import { duration } from '../../format'
import type { Tone } from '../../parts/tone'
import t from '../../texts/en/standby'

export type Standby = Objects['StandbyStatus']

const tones: Record<string, Tone> = { ready: 'good', copying: 'busy', 'failing-over': 'busy', failing: 'bad', blocked: 'bad' }

export function lookOf({ state }: Standby): { tone: Tone; text: string } {
  return { tone: tones[state] ?? 'warn', text: t.states[state] ?? state }
}

/** lossOf distinguishes a standby that has every write from one that has no copy. */
export function lossOf({ loss_ns }: Standby): string {
  if (loss_ns === 0) return t.noLoss
  return loss_ns ? t.upTo(duration(loss_ns / 1e9)) : t.noCopy
}

/** taskOf describes a verb whose choices are the switches of its request and its command. */
function taskOf({ vm, tenant }: Standby, verb: string, choices: Choice[]): Pick<Act, 'choices' | 'steps' | 'command'> {
  const flags = (chosen: Chosen): string[] => choices.filter(({ name }) => chosen[name]).map(({ name }) => `--${name.replace('_', '-')}`)
  return {
    choices,
    steps: [{ name: vm, change: (body) => ({ method: 'POST', path: `/v1/vms/${vm}/standby/${verb}`, query: { tenant }, body }) }],
    command: (_, chosen) => ['standby', verb, vm, ...flags(chosen), ...tenantFlag(tenant)],
  }
}

export function sync(standby: Standby): void {
  const choices = standby.state === 'blocked' ? [{ name: 'confirm', label: t.confirm, hint: t.confirmHint }] : []
  act({ title: t.syncTitle(standby.vm), about: t.syncAbout, verb: t.sync, done: t.syncDone, ...taskOf(standby, 'sync', choices) })
}

export function promote(standby: Standby): void {
  const choices = [{ name: 'accept_loss', label: t.acceptLoss, hint: t.acceptLossHint }]
  act({ title: t.promoteTitle(standby.vm), verb: t.promote, done: t.promoteDone, danger: true, ...taskOf(standby, 'promote', choices) })
}
