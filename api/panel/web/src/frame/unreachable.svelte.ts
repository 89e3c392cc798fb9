import type { Objects } from '../api/client'

class Unreachable {
  nodes = $state.raw<ReadonlySet<string>>(new Set())
  /** Set while the node that serves the page has no leader. It has no details until that node has answered. */
  outage = $state.raw<Objects['Quorum']>()
  /** During an outage, the real states of that node's VMs by key. All other VMs are unknown. */
  readonly guests = $derived(this.outage && new Map(this.outage.guests?.map(({ tenant, name, state }) => [`${tenant}/${name}`, state])))
}

/** unreachable holds the nodes whose last reports about their VMs may be out of date. health keeps it current. */
export const unreachable = new Unreachable()
