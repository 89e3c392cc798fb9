import type { Objects } from '../api/client'
import { live } from './store.svelte'

/** The query for tasks that are under way, or have failed lately. The frame always follows them. */
export const unresolved = 'unresolved=true'

/** latestOf is the current state of a task that a request has returned. */
export function latestOf(task: Objects['Task']): Objects['Task'] {
  const list = live.list('task', unresolved)
  const listed = list.get(task.name)
  if (listed || list.readAt < (task.created ?? 0)) return listed ?? task
  return live.list('task', `search=${task.name}`).get(task.name) ?? task // it ended while no events arrived
}
