import { type Choice, type Chosen, act } from '../../act/act.svelte'
import { tenantFlag } from '../../act/flags'
import type { Objects } from '../../api/client'
import { clusterNow } from '../../clock'
import { duration, moment, span } from '../../format'
import type { Condition } from '../../parts/condition'
import type { Tone } from '../../parts/tone'
import t from '../../texts/en/recovery'
import { graceChoices, shutdownFlags, shutdownOf } from '../vms/shutdown'

export type Plan = Objects['RecoveryPlan']
export type Replication = Objects['Replication']
export type Failover = Objects['Failover']

const tones: Record<string, Tone> = {
  ok: 'good', done: 'good', first: 'busy', running: 'busy', error: 'warn', unconfirmed: 'bad', missed: 'bad', failed: 'bad',
}

export const look = (state: string): { tone: Tone; text: string } => ({ tone: tones[state] ?? 'idle', text: t.states[state] ?? state })
export const keyOf = (object: { tenant?: string; name: string }): string => `${object.tenant}/${object.name}`
export const took = (ms: number): string => (ms < 10_000 ? `${(Math.max(0, ms) / 1000).toFixed(1)} s` : duration(ms / 1000))
export const measured = (run: Failover, ns = 0): string => (run.rto_ns || run.state === 'done' ? took(ns / 1e6) : '')

const rpoSeconds = (plan: Plan): number => (plan.rpo_ns ?? 300e9) / 1e9
export const rpoOf = (plan: Plan | undefined): string => (plan ? span(rpoSeconds(plan)) : '')

/** clock is the time in ms. It advances every second while the calling component is shown. */
export function clock(): { now: number } {
  const time = $state({ now: clusterNow() })
  $effect(() => {
    const timer = setInterval(() => (time.now = clusterNow()), 1000)
    return () => clearInterval(timer)
  })
  return time
}

/** newestOf is the point that the lag is measured by: a standby's own, or that of the owner's slowest target. */
export function newestOf(rep: Replication): Objects['RecoveryPoint'] | undefined {
  const points = rep.role === 'owner' ? (rep.targets ?? []).map((target) => target.point) : [rep.points?.[0]]
  return points.includes(undefined) ? undefined : points.sort((a, b) => Date.parse(a!.time) - Date.parse(b!.time))[0]
}

export function lagOf(rep: Replication, now: number): string {
  const point = newestOf(rep)
  return point ? duration((now - Date.parse(point.time)) / 1000) : ''
}

/** stateOf names the worst condition of a plan. */
export function stateOf(rep: Replication, [worst]: Condition[]): string {
  if (rep.awaited?.length) return 'unconfirmed'
  if (rep.role === 'witness') return 'ok'
  if (!worst) return 'unknown'
  if (worst.state === 'failing') return worst.code === 'rpo_missed' ? 'missed' : 'error'
  return worst.state === 'unknown' && !newestOf(rep) ? 'first' : worst.state
}

export function perform(verb: 'sync' | 'keep', { name, tenant = 'default' }: Replication): void {
  const keeps = verb === 'keep'
  act({
    title: `${t.verbs[verb]}: ${name}`,
    verb: t.verbs[verb],
    done: keeps ? t.kept : t.synced,
    danger: keeps,
    confirm: keeps ? name : undefined,
    steps: [{ name, change: { method: 'POST', path: `/v1/recovery_plans/${name}/${verb}`, query: { tenant } } }],
    command: () => [keeps ? 'failover' : 'replication', verb, name, ...tenantFlag(tenant)],
  })
}

export function retentionOf({ keep, keep_hourly, keep_daily, keep_weekly, keep_monthly }: Plan): string {
  if (!(keep || keep_hourly || keep_daily || keep_weekly || keep_monthly)) return t.keptPoints(12, 24, 7)
  return t.keptPoints(keep ?? 12, keep_hourly, keep_daily, keep_weekly, keep_monthly)
}

const vmChoice = (): Choice => ({ name: 'vms', label: t.chosen, hint: t.chosenHint, value: '' })
const namesOf = (text: Chosen[string] | undefined): string[] | undefined => (text ? String(text).split(/[\s,]+/).filter(Boolean) : undefined)

function pointChoice({ points }: Replication, otherwise: string): Choice {
  const options = (points ?? []).map(({ number, time, partial_at }) => ({ value: String(number), label: moment(partial_at ?? time) }))
  return { name: 'point', label: t.point, value: '', options: [{ value: '', label: otherwise }, ...options] }
}

function flagsOf(chosen: Chosen): string[] {
  const values: Chosen = { ...chosen, vms: namesOf(chosen.vms)?.join(',') ?? '' }
  return Object.entries(values).flatMap(([flag, value]) => (value === true ? [`--${flag}`] : value ? [`--${flag}`, String(value)] : []))
}

/** retry opens the dialog that starts the VMs which a failover has left waiting. */
export function retry(rep: Replication): void {
  const { name, tenant = 'default' } = rep
  const choices = [vmChoice(), pointChoice(rep, t.waitingPoint)]
  const uncertain = rep.waiting?.some((vm) => vm.uncertain)
  if (uncertain) choices.push({ name: 'force', label: t.forceRetry, value: false })
  const body = ({ vms, point, force }: Chosen) => ({ vms: namesOf(vms), point: Number(point) || undefined, force: force || undefined })
  act({
    title: `${t.verbs.retry}: ${name}`,
    verb: t.verbs.retry,
    done: t.started,
    choices,
    confirm: uncertain ? name : undefined,
    steps: [{ name, change: (chosen) => ({ method: 'POST', path: `/v1/recovery_plans/${name}/retry`, query: { tenant }, body: body(chosen) }) }],
    command: (_, chosen) => ['failover', 'retry', name, ...flagsOf(chosen), ...tenantFlag(tenant)],
  })
}

export function endTest({ name, tenant = 'default' }: Replication): void {
  act({
    title: `${t.verbs.endTest}: ${name}`,
    verb: t.verbs.endTest,
    done: t.testEnded,
    danger: true,
    steps: [{ name, change: { method: 'POST', path: `/v1/recovery_plans/${name}/end-test`, query: { tenant } } }],
    command: () => ['failover', 'end-test', name, ...tenantFlag(tenant)],
  })
}

/** failOver opens the dialog, whose plan is the preview: the order, the placement and the data at stake. */
export function failOver(verb: 'test' | 'execute' | 'back' | 'force', rep: Replication): void {
  const { name, tenant = 'default', owner_region: owner, targets, points } = rep
  const [test, back, force] = [verb === 'test', verb === 'back', verb === 'force']
  const choices: Choice[] = [vmChoice(), { name: 'reason', label: t.reason, value: '' }]
  if (test) choices.push({ name: 'keep', label: t.keepTest, value: false })
  else if (!force) choices.push(...graceChoices)
  if (!back && targets && targets.length > 1) {
    const options = targets.map(({ region }) => ({ value: region, label: region }))
    choices.unshift({ name: 'to', label: t.target, value: '', options: [{ value: '', label: t.firstHealthy }, ...options] })
  }
  if ((test || force) && rep.role === 'standby' && points) {
    choices.unshift(pointChoice(rep, t.newest))
  }
  const body = ({ to, point, reason, vms, keep, ...rest }: Chosen) => ({
    shutdown: rest.grace || rest.force_later ? shutdownOf(rest) : undefined,
    to: to || undefined, point: Number(point) || undefined, reason: reason || undefined, vms: namesOf(vms), keep: keep || undefined,
    ...(test ? { test } : back ? { back } : force ? { force, confirm: owner } : {}),
  })
  act({
    title: `${t.verbs[verb]}: ${name}`,
    verb: t.verbs[verb],
    done: t.started,
    danger: !test,
    choices,
    lost: force ? [t.forceWarning(owner)] : undefined,
    confirm: force ? owner : undefined,
    steps: [{ name, change: (chosen) => ({ method: 'POST', path: `/v1/recovery_plans/${name}/failover`, query: { tenant }, body: body(chosen) }) }],
    command: (_, chosen) => [
      'failover', ...(force ? ['execute', name, '--force'] : [verb, name]),
      ...flagsOf({ ...chosen, grace: '', force_later: false }),
      ...shutdownFlags(chosen),
      ...tenantFlag(tenant),
    ],
  })
}
