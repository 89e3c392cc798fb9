import { type Objects, Problem, api, data } from '../api/client'
import { live } from '../live/store.svelte'
import { unreachableOf } from './resilience'
import { unreachable } from './unreachable.svelte'

/** How long, in milliseconds, what changed VMs mean for the cluster may be out of date: they change often. */
const vmsAfter = 10_000

/** How often, in milliseconds, a visible page asks anyway: a node that falls silent writes no record. */
const askEvery = 15_000

/** The cluster as the node that serves this page sees it; asked for anew when its nodes or VMs change. */
class Health {
  status = $state.raw<Objects['ClusterStatus'] | undefined>()
  private refused = false // the user may not read the status of the cluster
  private asking = false
  private again = false
  private later: ReturnType<typeof setTimeout> | undefined

  async ask(): Promise<void> {
    if (this.asking) {
      this.again = true
      return
    }
    this.asking = true
    try {
      if (!this.refused) this.status = await data(api.GET('/v1/cluster')).catch((problem) => this.noteRefusal(problem))
      const own = this.refused && (await data(api.GET('/v1/unreachable-nodes', { params: { query: { tenant: '*' } } })))
      unreachable.nodes = own ? new Set(own.nodes ?? []) : unreachableOf(this.status)
    } catch {
      // The state of the stream says what is wrong.
    } finally {
      this.asking = false
    }
    if (this.again) {
      this.again = false
      void this.ask()
    }
  }

  private noteRefusal(problem: unknown): undefined {
    if (!(problem instanceof Problem) || problem.code !== 'forbidden') throw problem
    this.refused = true
    return undefined
  }

  /** watch keeps the status up to date until the function that it returns is called. */
  watch(): () => void {
    this.refused = false // somebody else may have signed in
    void this.ask()
    const end = live.onRecord((record) => {
      const changed = (...kinds: string[]) => record.changes?.some((change) => kinds.includes(change.kind))
      if (changed('role', 'user')) this.refused = false
      if (changed('node', 'config')) void this.ask()
      else if (changed('vm', 'replica'))
        this.later ??= setTimeout(() => {
          this.later = undefined
          void this.ask()
        }, vmsAfter)
    })
    const timer = setInterval(() => document.hidden || void this.ask(), askEvery)
    return () => {
      end()
      clearInterval(timer)
      clearTimeout(this.later)
      this.later = undefined
    }
  }
}

export const health = new Health()
