import type { Objects } from '../../api/client'
import t from '../../texts/en/networks'

type Rule = Objects['FirewallRule']
const f = t.firewall

/** cellsOf is a rule in the columns direction, protocol, ports, other side, description. */
export function cellsOf(rule: Rule): string[] {
  const protocol = rule.protocol === 'any' ? '' : (rule.protocol ?? '')
  const ports = (rule.ports ?? rule.icmp_types)?.join(', ')
  const direction = f.directions[rule.direction] ?? rule.direction
  const other = [...(rule.cidrs ?? []), ...(rule.groups ?? []).map(f.group)].join(', ')
  return [direction, f.protocols[protocol] ?? protocol, ports || f.all, other || f.anybody, rule.description ?? '']
}
