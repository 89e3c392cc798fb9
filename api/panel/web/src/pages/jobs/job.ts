import { type Step, act } from '../../act/act.svelte'
import { tenantFlag } from '../../act/flags'
import type { Objects } from '../../api/client'
import { cronText } from '../../form/schedule'
import { duration, moment, shell } from '../../format'
import type { Tone } from '../../parts/tone'
import { route } from '../../route.svelte'
import inputs from '../../texts/en/inputs'
import t from '../../texts/en/jobs'

export type Job = Objects['Job']
export type Run = Objects['JobRun']

const tones: Record<string, Tone> = {
  done: 'good', pending: 'busy', assigned: 'busy', running: 'busy', active: 'busy', failed: 'bad', timed_out: 'bad', lost: 'warn',
  overdue: 'bad',
}

/** look is how a state of a job, a run or a target is shown. */
export const look = (state: string): { tone: Tone; text: string } => ({ tone: tones[state] ?? 'idle', text: t.states[state] ?? state })

export const isActive = (state: string): boolean => tones[state] === 'busy'

export function hasActiveRuns(state: Objects['JobState'] | undefined): boolean {
  const { runs = 0, done = 0, failed = 0, cancelled = 0, skipped = 0 } = state ?? {}
  return runs > done + failed + cancelled + skipped
}

/** stateOf sums up a job. `problems` are its conditions that are not ok, worst first; without them, it is never shown as good. */
export function stateOf(job: Job, state: Objects['JobState'] | undefined, problems: Objects['Condition'][] | undefined): string {
  const worst = problems?.[0]
  if (worst?.state === 'failing') return worst.code === 'job_overdue' ? 'overdue' : 'failed'
  if (hasActiveRuns(state)) return 'active'
  if (job.disabled) return 'disabled'
  if (!state?.last_result) return 'idle'
  return worst || !problems ? 'unknown' : state.last_result
}

export function scheduleOf(job: Job): string {
  if (job.cron) return `${cronText(job.cron)} ${job.time_zone ?? 'UTC'}`
  if (job.every_ns) return t.every(duration(job.every_ns / 1e9))
  if (job.at) return moment(job.at)
  return job.requires?.length ? t.afterRequired : t.onRequest
}

export function workOf({ host, guest, action }: Job): string {
  const command = (host ?? guest)?.command?.map(shell).join(' ')
  if (action?.plugin) return `${t.action}: ${action.plugin}/${action.verb}`
  return action ? `${t.action}: ${action.verb}` : `${host ? t.onHosts : t.inGuests}: ${command}`
}

export function vmsOf({ guest, action }: Job): string {
  const { vms, vm_names, vm_ids } = guest ?? action ?? {}
  if (vm_ids) return vm_names?.join(', ') ?? inputs.vms.deleted
  return Object.entries(vms ?? {}).map((pair) => pair.join('=')).join(', ')
}

export const spanOf = (ms: number): string => (ms < 10_000 ? `${Math.round(ms)} ms` : duration(ms / 1000))

export function perform(verb: keyof typeof t.verbs, job: Job, number?: number): void {
  const { name, tenant = 'default' } = job
  const [path, query, ifMatch] = [`/v1/jobs/${name}`, { tenant }, `"${job.modified}"`]
  const undo = { kind: 'job', name, tenant }
  const saves = verb === 'enable' || verb === 'disable'
  let step: Step = { name, change: { method: 'POST', path: `${path}/${verb}`, query, body: { number } } }
  if (saves) step = { name, undo, change: { method: 'PUT', path, query, ifMatch, body: { ...job, disabled: verb === 'disable' } } }
  if (verb === 'delete') step = { name, undo, change: { method: 'DELETE', path, query, ifMatch } }
  act({
    title: `${t.verbs[verb]}: ${name}`,
    about: saves ? t.takesOver : undefined,
    verb: t.verbs[verb],
    done: `${name}: ${t.done[verb]}`,
    danger: verb === 'delete',
    steps: [step],
    command: () => ['job', verb, name, ...(number ? ['--run', String(number)] : []), ...tenantFlag(tenant)],
    then: verb === 'delete' ? () => route.go('/jobs') : undefined,
  })
}
