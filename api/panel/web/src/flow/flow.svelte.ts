import { type Task, taskIn } from '../act/act.svelte'
import { type Change, Problem, api, problemOf, send } from '../api/client'
import { region } from '../api/region'
import { ended } from '../pages/tasks/task'
import { session } from '../session/session.svelte'
import t from '../texts/en/flow'

/** storageKey separates the flows of different users, regions and tenants. */
export const storageKey = (name: string, tenant: string): string => `debvisor.flow/${session.who?.principal}/${region}/${tenant}/${name}`

/**
 * remember keeps the choices of a flow in this tab, across reloads. They stay out of the URL, where a link could plant a
 * recovery key. Never store a secret in them.
 */
export function remember<T extends object>(name: string, tenant: string, initial: T): { saved: T; reset: () => void } {
  const key = storageKey(name, tenant)
  const saved = $state<T>({ ...structuredClone(initial), ...JSON.parse(sessionStorage.getItem(key) ?? '{}') })
  $effect(() => sessionStorage.setItem(key, JSON.stringify(saved)))

  function reset(): void {
    Object.assign(saved, structuredClone(initial))
    sessionStorage.removeItem(key)
  }
  return { saved, reset }
}

/** Work is the state of a button's request. */
export class Work {
  busy = $state(false)
  problem = $state.raw<Problem>()

  /** run never throws. The browser warns before the tab is closed meanwhile. */
  async run(work: () => Promise<unknown>): Promise<void> {
    if (this.busy) return
    const warn = (event: Event): void => event.preventDefault()
    addEventListener('beforeunload', warn)
    this.busy = true
    this.problem = undefined
    try {
      await work()
    } catch (cause) {
      this.problem = problemOf(cause)
    }
    this.busy = false
    removeEventListener('beforeunload', warn)
  }
}

const typingPause = 250 // ms

export interface Preview<T> {
  readonly answer?: T
  readonly problem?: Problem
}

/** preview asks the server whenever the question changes, after a pause. It never holds the answer to an earlier question. */
export function preview<Q, T>(question: () => Q | undefined, ask: (question: Q, signal: AbortSignal) => Promise<T>): Preview<T> {
  const text = $derived<string | undefined>(JSON.stringify(question()))
  let last = $state.raw<Preview<T> & { text: string }>()
  const current = $derived(last?.text === text ? last : undefined)

  async function load(text: string, signal: AbortSignal): Promise<void> {
    const result = await ask(JSON.parse(text) as Q, signal).then(
      (answer) => ({ answer }),
      (cause) => ({ problem: problemOf(cause) }),
    )
    if (!signal.aborted) last = { ...result, text }
  }

  $effect(() => {
    if (text === undefined) return
    const request = new AbortController()
    const timer = setTimeout(load, typingPause, text, request.signal)
    return () => {
      clearTimeout(timer)
      request.abort()
    }
  })
  return {
    get answer() {
      return current?.answer
    },
    get problem() {
      return current?.problem
    },
  }
}

/** awaitTask throws unless the task succeeds. */
export async function awaitTask(task: Task): Promise<void> {
  let index = task.modified
  while (!ended(task)) {
    const { data, response } = await api.GET('/v1/tasks/{name}', { params: { path: { name: task.name }, query: { index, wait: '30s' } } })
    task = data ?? task
    index = Number(response.headers.get('X-Debvisor-Index') ?? task.modified)
  }
  // The task's own code would title an unreachable receiver as an unavailable cluster.
  if (task.state !== 'done') throw new Problem({ message: t.canceled, ...task.error, code: 'failed' })
}

/** complete sends a change, and waits for the task that it starts. */
export async function complete(change: Change): Promise<void> {
  const { answer } = await send(change, { key: crypto.randomUUID() })
  const task = taskIn(answer)
  if (task) await awaitTask(task)
}

/** saveText makes the browser download a file. */
export function saveText(name: string, text: string): void {
  const link = document.createElement('a')
  link.href = URL.createObjectURL(new Blob([text], { type: 'application/octet-stream' }))
  link.download = name
  link.click()
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000) // the download starts asynchronously
}
