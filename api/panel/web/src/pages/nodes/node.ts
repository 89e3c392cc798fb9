import { act } from '../../act/act.svelte'
import { commandOf } from '../../act/call'
import type { Change, Objects } from '../../api/client'
import { unreachable } from '../../frame/unreachable.svelte'
import type { Tone } from '../../parts/tone'
import { route } from '../../route.svelte'
import t from '../../texts/en/nodes'

type Node = Objects['Node']

/** isUnmanaged tells whether a node's agent is away while its supervisor keeps its lease. */
export const isUnmanaged = (node: Node): boolean => node.lease === 'live' && !!node.absence?.unmanaged

/** absenceOf says what happens to the VMs of an unmanaged node. */
export function absenceOf(node: Node): string | undefined {
  if (!isUnmanaged(node)) return undefined
  return node.absence?.failover ? t.failingOver : t.unmanaged
}

export function stateOf(node: Node): { tone: Tone; text: string; title?: string } {
  if (unreachable.outage?.missing?.some(({ name }) => name === node.name)) return { tone: 'bad', text: t.states.unreachable }
  if (unreachable.outage) return { tone: 'warn', text: t.states.noQuorum }
  if (node.lease !== 'live') return { tone: 'bad', text: node.lost ? t.states.unreachable : t.states.fenced }
  if (isUnmanaged(node)) return { tone: 'bad', text: t.states.unmanaged, title: absenceOf(node) }
  if (unreachable.nodes.has(node.name)) return { tone: 'bad', text: t.states.unreachable }
  if (node.hypervisor?.healthy === false) return { tone: 'bad', text: t.states.sick, title: node.hypervisor.reason }
  if (node.maintenance) return { tone: 'warn', text: t.states.maintenance, title: node.maintenance }
  if (node.unschedulable) return { tone: 'warn', text: t.states.closed }
  return { tone: 'good', text: t.states.live }
}

export function roleOf(node: Node): string {
  if (node.witness) return t.roles.witness
  return node.voter ? t.roles.voter : t.roles.member
}

/** failoverOf says what the class of a host means for its VMs; a witness has none. */
export function failoverOf(node: Node): string {
  const by = t.classes[node.host_class ?? ''] ?? t.classes.D
  return [by, node.host_class_reason].filter(Boolean).join(': ')
}

export function hypervisorOf({ hypervisor }: Node): string {
  if (hypervisor?.simulated && hypervisor.acceleration === 'xen') return `${t.simulated}, xen`
  return hypervisor?.simulated ? t.simulated : [hypervisor?.driver, hypervisor?.version, hypervisor?.acceleration].filter(Boolean).join(', ')
}

/** joinCommand is what lets a new machine in. Whether it runs guests is said there: the token does not say it. */
export function joinCommand(token: string, address: string, witness: boolean): string {
  return commandOf(['join', ...(witness ? ['--witness'] : []), `${token}@${address}`])
}

/** tokenRequest creates a join token that is valid for the given number of minutes. */
export function tokenRequest(witness: boolean, minutes: string) {
  return { method: 'POST', path: '/v1/join_tokens', body: { witness, ttl_ns: Number(minutes) * 60e9 } } as const
}

const why = { name: 'reason', label: t.reason, hint: t.reasonHint, value: '' }
const reasonFlag = (flag: string, reason: unknown): string[] => (reason ? [flag, String(reason)] : [])

function post(node: Pick<Node, 'name'>, verb: string, body: unknown): Change {
  return { method: 'POST', path: `/v1/nodes/${node.name}/${verb}`, body }
}

export function drain(node: Node): void {
  act({
    title: t.drainTitle(node.name),
    about: t.drainAbout,
    verb: t.drain,
    done: t.drained,
    choices: [why],
    steps: [{ name: node.name, change: (chosen) => post(node, 'drain', { reason: chosen.reason || undefined }) }],
    command: (_, chosen) => ['node', 'drain', node.name, ...reasonFlag('--reason', chosen.reason)],
  })
}

export function open(node: Pick<Node, 'name'>): void {
  act({
    title: t.openTitle(node.name),
    verb: t.open,
    done: t.opened,
    steps: [{ name: node.name, change: post(node, 'schedule', { unschedulable: false }) }],
    command: () => ['node', 'uncordon', node.name],
  })
}

export function close(node: Node): void {
  act({
    title: t.closeTitle(node.name),
    about: t.closeAbout,
    verb: t.close,
    done: t.closed,
    choices: [why],
    steps: [{ name: node.name, change: (chosen) => post(node, 'schedule', { unschedulable: true, maintenance: chosen.reason || undefined }) }],
    command: (_, chosen) => ['node', 'cordon', node.name, ...reasonFlag('--maintenance', chosen.reason)],
  })
}

export function remove(node: Node, then = () => route.go('/nodes'), force = false): void {
  act({
    title: t.removeTitle(node.name),
    about: t.removeAbout,
    verb: t.remove,
    done: t.removed,
    danger: true,
    confirm: node.name,
    choices: [why, { name: 'force', label: t.force, hint: t.forceHint, value: force }],
    steps: [
      {
        name: node.name,
        change: (chosen) => ({
          method: 'DELETE',
          path: `/v1/nodes/${node.name}`,
          query: { ...(chosen.reason ? { reason: String(chosen.reason) } : {}), ...(chosen.force ? { force: 'true' } : {}) },
        }),
      },
    ],
    command: (_, chosen) => ['node', 'remove', node.name, ...reasonFlag('--reason', chosen.reason), ...(chosen.force ? ['--force'] : [])],
    then,
  })
}

/** confirmOff is the second step: the first one, ConfirmOff.svelte, asks whether somebody has looked. */
export function confirmOff(node: Node): void {
  act({
    title: t.off.confirmTitle(node.name),
    about: t.off.about,
    verb: t.off.verb,
    done: t.off.done,
    danger: true,
    confirm: node.name,
    choices: [why],
    steps: [{ name: node.name, change: (chosen) => post(node, 'confirm-off', { epoch: node.epoch, reason: chosen.reason || undefined }) }],
    command: (_, chosen) => ['node', 'confirm-off', node.name, ...reasonFlag('--reason', chosen.reason)],
  })
}

export function failOver(node: Pick<Node, 'name'>): void {
  act({
    title: t.failOver.title(node.name),
    about: t.failOver.about,
    verb: t.failOver.verb,
    done: t.failOver.done,
    danger: true,
    confirm: node.name,
    steps: [{ name: node.name, change: { method: 'POST', path: `/v1/nodes/${node.name}/failover` } }],
    command: () => ['node', 'failover', node.name],
  })
}

/** adopt makes a guest that others made a VM. */
export function adopt(node: string, domain: Objects['ForeignDomain'], networks: string[], then: () => void): void {
  const nics = domain.nics ?? []
  const options = [{ value: '', label: t.foreign.bridge }, ...networks.map((name) => ({ value: name, label: name }))]
  const name = domain.name.toLowerCase().replace(/[^a-z0-9-]+/g, '-').replace(/^-+|-+$/g, '')
  const chosenNetworks = (chosen: Record<string, unknown>): [string, string][] => nics.flatMap(({ mac }): [string, string][] => (chosen[mac] ? [[mac, String(chosen[mac])]] : []))
  act({
    title: t.foreign.adoptTitle(domain.name),
    about: t.foreign.about,
    verb: t.foreign.adopt,
    done: t.foreign.adopted,
    choices: [{ name: 'name', label: t.foreign.as, value: name }, ...nics.map(({ mac }) => ({ name: mac, label: t.foreign.nic(mac), value: '', options }))],
    steps: [
      {
        name: domain.name,
        change: (chosen) => {
          const given = chosenNetworks(chosen)
          return { method: 'POST', path: `/v1/nodes/${node}/adopt`, body: { domain: domain.name, name: chosen.name, ...(given.length && { networks: Object.fromEntries(given) }) } }
        },
      },
    ],
    command: (_, chosen) => ['vm', 'adopt', `${node}/${domain.name}`, '--name', String(chosen.name), ...chosenNetworks(chosen).flatMap((pair) => ['--network', pair.join('=')])],
    then,
  })
}
