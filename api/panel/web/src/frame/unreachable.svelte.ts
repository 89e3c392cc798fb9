class Unreachable {
  nodes = $state.raw<ReadonlySet<string>>(new Set())
}

/** unreachable holds the nodes whose last reports about their VMs may be out of date. health keeps it current. */
export const unreachable = new Unreachable()
