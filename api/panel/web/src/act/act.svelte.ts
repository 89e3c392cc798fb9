import type { Change, Objects, Problem } from '../api/client'

export type Plan = Objects['Plan']
export type Task = Objects['Task']

/** Choice is what can be said before acting: a box to tick, one of several, or a text. */
export interface Choice {
  name: string // where it is a field of the API, an error about it stands beside it
  label: string
  hint?: string
  value?: Chosen[string] // at first; a text has '', and a list allows several of the options
  follows?: (chosen: Chosen) => string // its default, given the other choices; it applies until the user enters something else
  size?: boolean // the text is a size, with a selector for its unit
  options?: readonly { value: string; label?: string }[]
}

export type Chosen = Record<string, string | boolean | string[]>

/** Kept is an object that the journal knows as it was. */
export interface Kept {
  kind: string
  name: string
  tenant?: string
}

/** Step is one change of those that an act makes. */
export interface Step {
  name: string // of the object, for people
  change: Change | ((chosen: Chosen) => Change)
  planned?: (chosen: Chosen) => Change | undefined // whose plan is shown instead, if the change only prepares the work
  after?: (answer: unknown) => Promise<void> // waits until the change is in effect, and throws a Problem if it is not
  /** The object whose change can be undone through the journal. */
  undo?: Kept
}

/**
 * Act is something that a user is about to do: the dialog plans it, says what
 * will be lost and how to do the same elsewhere, carries it out, shows its
 * progress, and offers to undo it.
 */
export interface Act {
  title: string
  about?: string
  verb: string // on the button
  done: string | ((chosen: Chosen) => string) // when it is; the toast puts the names of the steps before it
  danger?: boolean
  steps: Step[]
  /** Arguments of the command that does the same for a step, without "debvisor"; left out where none does. */
  command?: (step: Step, chosen: Chosen) => string[] | undefined
  check?: (chosen: Chosen) => Promise<unknown> // runs with the plan, and throws a Problem if the choices cannot work
  effect?: string // what it does, if its plan shows no change
  lost?: string[] // beside what the plan deletes
  choices?: Choice[]
  confirm?: string // that has to be typed, where much is lost
  others?: boolean // the tasks that the API answers with were begun by others: it is done without waiting for them
  then?: (answers: unknown[], chosen: Chosen) => void // once it is done, with what the API answered to each step, and what was said before
}

export interface Toast {
  id: number
  text: string
  bad?: boolean
  undo?: () => Promise<void>
}

export const acting = $state<{ act: Act | undefined; toasts: Toast[] }>({ act: undefined, toasts: [] })

/** act opens the dialog for what is about to be done. */
export function act(what: Act): void {
  acting.act = what
}

const shownFor = 5_000 // ms
const toastsMax = 4 // at once: more would cover the page
const usableFor = 20_000 // ms, for an error or an offer to undo
let last = 0

/** toast says something that needs no answer. */
export function toast(text: string, more: Partial<Toast> = {}): void {
  const id = ++last
  acting.toasts = [...acting.toasts, { id, text, ...more }].slice(-toastsMax)
  fade(id, more.undo || more.bad ? usableFor : shownFor)
}

/** fade takes it away after a while, but not from under a pointer or the keyboard. */
function fade(id: number, after: number): void {
  setTimeout(() => (document.querySelector('.toasts')?.matches(':hover, :focus-within') ? fade(id, after) : dismiss(id)), after)
}

export function dismiss(id: number): void {
  acting.toasts = acting.toasts.filter((one) => one.id !== id)
}

/** Outcome is what became of a step. */
export interface Outcome {
  step: Step
  index?: number
  answer?: unknown
  task?: Task
  problem?: Problem
}

/** taskIn finds the task in an answer, which is one or holds one. */
export function taskIn(answer: unknown): Task | undefined {
  if (!answer || typeof answer !== 'object') return undefined
  if ('task' in answer) return answer.task as Task
  return 'verb' in answer && 'deadline' in answer ? (answer as Task) : undefined
}

export const atOnce = 4 // requests of one act

/** inTurn calls work for all items, a few at a time. */
export async function inTurn<T>(items: T[], atOnce: number, work: (item: T) => Promise<void>): Promise<void> {
  const queue = [...items]
  await Promise.all(
    Array.from({ length: Math.min(atOnce, items.length) }, async () => {
      for (let item = queue.shift(); item !== undefined; item = queue.shift()) await work(item)
    }),
  )
}
