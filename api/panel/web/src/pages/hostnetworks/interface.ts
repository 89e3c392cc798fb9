import type { Objects } from '../../api/client'
import type { Input } from '../../parts/form'
import t from '../../texts/en/hostnetworks'

type Route = Objects['HostRoute']

/** stateKey is the name of the host_state that tracks a node's network. */
export const stateKey = (node: string): string => `network_${node}.${node}`

export const detailsOf = (state?: Objects['HostState']): string => [state?.reason, ...(state?.drift ?? [])].filter(Boolean).join('; ')

export const lowerOf = (one: Objects['HostInterface']): string[] => (one.parent ? [one.parent] : (one.ports ?? []))

function parseRoute(text: string): Route {
  const [, to, via, metric] = /^\s*(\S+)(?:\s+via\s+(\S+))?(?:\s+metric\s+(\d+))?\s*$/.exec(text) ?? []
  if (!to) throw new Error(t.routeSyntax)
  return { to, via, metric: metric ? Number(metric) : undefined }
}

const routes = {
  format: (all: Route[]) => all.map((r) => r.to + (r.via ? ` via ${r.via}` : '') + (r.metric ? ` metric ${r.metric}` : '')).join(', '),
  parse: (text: string) => text.split(',').filter((one) => one.trim()).map(parseRoute),
}

export function input(field: keyof typeof t.labels, type?: Input['type'], more: Partial<Input> = {}): Input {
  return { field, label: t.labels[field], type, ...more }
}

const among = (values: string[]): Partial<Input> => ({ options: values.map((value) => ({ value })) })

const lines = { format: (all: string[]) => all.join('\n'), parse: (text: string) => text.trim().split(/\s*\n\s*/) }

export const ifupdownInput = input('ifupdown_options', 'long', { codec: lines })

export const ipInputs = [
  input('addresses', 'list', { hint: t.hints.addresses }),
  input('gateway4'),
  input('gateway6'),
  input('routes', 'text', { hint: t.routeSyntax, codec: routes }),
  input('dns', 'list'),
  input('search', 'list'),
  input('dhcp4', 'check'),
  input('dhcp6', 'check'),
  input('slaac', 'check'),
]

/** linkInputs are the settings of a type of interface, apart from IP. others are the possible ports and parents. */
export function linkInputs(type: string, others: string[]): Input[] {
  const name = input('name', 'text', { required: true })
  const ports = input('ports', 'some', among(others))
  const modes = among(['active-backup', '802.3ad', 'balance-rr', 'balance-xor', 'broadcast', 'balance-tlb', 'balance-alb'])
  const policies = among(['layer2', 'layer2+3', 'layer3+4', 'encap2+3', 'encap3+4'])
  const vlans = input('vlans', 'list', { hint: t.hints.vlans })
  const options = input('bond_options', 'labels', { hint: t.hints.bondOptions })
  const own: Record<string, Input[]> = {
    bridge: [name, ports, input('stp', 'check'), input('vlan_aware', 'check'), vlans, input('mac')],
    bond: [name, ports, input('bond_mode', 'choice', modes), input('hash_policy', 'choice', policies), options, input('mac')],
    vlan: [name, input('parent', 'choice', among(others)), input('vlan', 'number')],
    wifi: [input('ssid', 'text', { codec: { format: String, parse: String } }), input('passphrase_secret')],
  }
  return [...(own[type] ?? []), input('mtu', 'number')]
}
