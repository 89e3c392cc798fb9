import type { Problem } from '../api/client'
import type { Outcome, Plan, Step, Task } from './act.svelte'

/**
 * Stand is how far an act is that was begun. While it is open, requests are unanswered: who
 * looked away would not learn of a refusal, nor see what is shown once.
 */
export type Stand = 'open' | 'refused' | 'running' | 'failed' | 'done'

const ends = ['done', 'failed', 'cancelled']

/** standOf tells it from the answers so far, whether those are all, and the tasks that they began. */
export function standOf(outcomes: readonly Outcome[], all: boolean, tasks: readonly Task[]): Stand {
  if (!all) return 'open'
  if (outcomes.some(({ problem }) => problem)) return 'refused'
  if (tasks.some(({ state }) => !ends.includes(state))) return 'running'
  return tasks.every(({ state }) => state === 'done') ? 'done' : 'failed'
}

/** Checked is the answer to the plan of one step. */
export interface Checked {
  plan?: Plan
  problem?: Problem
}

/** Row is one object of an action on many. */
export interface Row extends Checked {
  step: Step
  state: 'failed' | 'skipped' | 'running' | 'ready' | 'unchecked' | 'done'
  task?: Task
}

/** rowOf skips a step whose plan was refused. */
export function rowOf(step: Step, checked?: Checked, outcome?: Outcome): Row {
  if (!outcome) return { step, ...checked, state: checked?.problem ? 'skipped' : checked ? 'ready' : 'unchecked' }
  const { problem, task } = outcome
  const stand = standOf([outcome], true, task ? [task] : [])
  return { step, problem, task, state: stand === 'done' || stand === 'running' ? stand : 'failed' }
}
