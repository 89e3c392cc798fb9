import { act } from '../../act/act.svelte'
import type { Objects } from '../../api/client'
import { clusterNow } from '../../clock'
import { valueText } from '../../format'
import { wordsOf } from '../../parts/fields'
import type { Tone } from '../../parts/tone'
import t from '../../texts/en/tasks'

type Task = Objects['Task']

/** The step of a task that has not ended, and the error of its last failed attempt. */
export function noteOf(task: Task): string {
  const error = task.error?.message
  if (error && task.step && task.state === 'running') return `${task.step} (${error})`
  return error ?? (ended(task) ? '' : (task.step ?? ''))
}

export function ended(task: Task): boolean {
  return ['done', 'failed', 'cancelled'].includes(task.state)
}

/** retries tells whether an attempt has failed and the task goes on. */
export function retries(task: Task): boolean {
  return !!task.error && !ended(task)
}

/** stateOf is the state of a task in a word. */
export function stateOf(task: Task): string {
  return retries(task) ? t.retrying : (t.states[task.state] ?? task.state)
}

export function toneOf(task: Task): Tone {
  if (retries(task)) return 'warn'
  const tones: Record<string, Tone> = { pending: 'idle', running: 'busy', done: 'good', failed: 'bad', cancelled: 'idle' }
  return tones[task.state] ?? 'idle'
}

/** argsOf is what exactly was asked for, as "copy storage: true". */
export function argsOf({ args }: Task): string {
  return Object.entries(args ?? {})
    .map(([field, value]) => `${wordsOf(field)}: ${typeof value === 'object' ? JSON.stringify(value) : valueText(field, value)}`)
    .join(', ')
}

/** secondsOf is how long a task has been at work, or was. */
export function secondsOf(task: Task, now = clusterNow()): number | undefined {
  const from = new Date(task.started_at ?? 0).getTime()
  if (!(from > 0)) return undefined
  const to = ended(task) ? new Date(task.ended_at ?? 0).getTime() : now
  return Math.max(0, (to - from) / 1000)
}

export function cancelTasks(tasks: Task[], then?: () => void): void {
  act({
    title: t.cancelMany(tasks.length),
    about: t.cancelAbout,
    verb: t.cancel,
    done: t.cancelled,
    others: true,
    steps: tasks.map((task) => ({ name: task.name, change: { method: 'POST', path: `/v1/tasks/${task.name}/cancel` } })),
    command: (step) => ['task', 'cancel', step.name],
    then,
  })
}
