import { type Objects, type Problem, api, data, problemOf } from '../../api/client'
import type { Job } from './job'

const checkEvery = 1000
const ageMax = 15_000 // a job becomes overdue without any change

/** followConditions reads the conditions of all jobs while its component exists, and again after `source` has changed. */
export function followConditions(source: () => unknown) {
  let byJob = $state.raw<Map<string, Objects['Condition'][]>>()
  let problem = $state.raw<Problem>()
  let readAt = 0
  let reading = false

  async function read(): Promise<void> {
    if (reading || Date.now() - readAt < ageMax) return
    reading = true
    readAt = Date.now()
    try {
      const found: typeof byJob = new Map()
      for (const c of (await data(api.GET('/v1/conditions', { params: { query: { kind: 'job' } } }))) ?? []) {
        const key = `${c.tenant}/${c.name}`
        found.set(key, [...(found.get(key) ?? []), c])
      }
      byJob = found
      problem = undefined
    } catch (cause) {
      byJob = undefined
      problem = problemOf(cause)
    }
    reading = false
  }

  $effect(() => {
    source()
    readAt = 0
  })
  $effect(() => {
    void read()
    const timer = setInterval(read, checkEvery)
    return () => clearInterval(timer)
  })

  return {
    /** of lists the conditions of a job that are not ok, worst first; undefined: they could not be read yet. */
    of: (job: Job) => byJob && (byJob.get(`${job.tenant}/${job.name}`) ?? []),
    get problem() {
      return problem
    },
  }
}
