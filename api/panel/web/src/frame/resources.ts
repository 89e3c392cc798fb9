import { type Guest, labelsOf, stateOf } from '../pages/vms/guest'
import { sortRows } from '../parts/table'

export type Grouping = 'node' | 'tenant' | 'label'

/** Group is a branch of the resource tree. VMs without a node or label are in the group with the empty name. */
export interface Group {
  name: string
  guests: Guest[]
  running: number
  pools?: string[] // only in the branch for storage
}

/** Line is a visible line of the tree: a group, or one of its VMs or pools. */
export interface Line {
  group: Group
  guest?: Guest
  pool?: string
  position: number // among its siblings, from 1
}

const rememberedMax = 200 // groups whose state is stored

function namesOf(guest: Guest, by: Grouping): string[] {
  if (by === 'node') return [guest.instance?.owner ?? '']
  if (by === 'tenant') return [guest.vm.tenant ?? '']
  const labels = labelsOf(guest.vm)
  return labels.length ? labels : ['']
}

/** groupsOf groups VMs. A VM appears under each of its labels. The groups named in always exist even when they are empty. */
export function groupsOf(guests: readonly Guest[], by: Grouping, always: readonly string[] = []): Group[] {
  const groups = new Map<string, Group>(always.map((name) => [name, { name, guests: [], running: 0 }]))
  for (const guest of guests) {
    const running = ['running', 'migrating'].includes(stateOf(guest))
    for (const name of namesOf(guest, by)) {
      let group = groups.get(name)
      if (!group) groups.set(name, (group = { name, guests: [], running: 0 }))
      group.guests.push(guest)
      if (running) group.running++
    }
  }
  return sortRows([...groups.values()], (group) => group.name, false)
}

/** linesOf flattens the tree. Only open groups are sorted. */
export function linesOf(groups: readonly Group[], isOpen: (group: Group) => boolean): Line[] {
  return groups.flatMap((group, i) => {
    const guests = isOpen(group) ? sortRows(group.guests, ({ vm }) => vm.name, false) : []
    const pools = isOpen(group) ? (group.pools ?? []) : []
    const members = [...guests.map((guest) => ({ guest })), ...pools.map((pool) => ({ pool }))]
    return [{ group, position: i + 1 }, ...members.map((member, j) => ({ group, ...member, position: j + 1 }))]
  })
}

/** remember records whether a group is open, and forgets the oldest choices. */
export function remember(choices: Record<string, boolean>, key: string, open: boolean): Record<string, boolean> {
  return Object.fromEntries([...Object.entries(choices).filter(([other]) => other !== key), [key, open]].slice(-rememberedMax))
}

/** keepingTab leads to the tab of the current page, if both pages are about the same kind. A form is not a tab. */
export function keepingTab(href: string, current: string): string {
  const to = href.split('/')
  const from = current.split('/')
  const tab = from[1] === to[1] ? from[to.length] : undefined
  return tab && tab !== 'edit' ? `${href}/${tab}` : href
}
