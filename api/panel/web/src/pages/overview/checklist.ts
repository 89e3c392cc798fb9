import type { Condition } from '../../parts/condition'
import texts from '../../texts/en/health'

const t = texts.checklist

/** Step is one line of the setup checklist. Without a page, the advice of its condition gives it a button. */
export interface Step {
  code: string
  title: string
  reason: string
  more: number // further conditions with this code
  condition?: Condition
  page?: { action: string; href: string; kind: string }
}

const firstVM = 'first_vm'

/** order lets a VM be protected from its first start: hosts and storage come before it, and what needs a VM after it. */
const order: Record<string, Step['page']> = {
  account_not_set_up: { action: t.createAccount, href: '/setup/account', kind: 'user' },
  network_not_set_up: { action: t.setUpNetwork, href: '/setup/network', kind: 'network' },
  storage_not_set_up: { action: t.setUpStorage, href: '/setup/storage', kind: 'pool' },
  ha_not_set_up: undefined,
  peer_leases_not_set_up: undefined,
  [firstVM]: { action: t.createVM, href: '/vms/new', kind: 'vm' },
  failover_not_set_up: undefined,
  backups_not_set_up: { action: t.setUpBackups, href: '/setup/backups', kind: 'backup_policy' },
  alerts_not_set_up: { action: t.setUpAlerts, href: '/setup/alerts', kind: 'alert_route' },
}

/** stepsOf lists what is left to do. Codes that it does not know come last. */
export function stepsOf(missing: readonly Condition[], noVMs: boolean, titleOf: (condition: Condition) => string): Step[] {
  const codes = new Set([...Object.keys(order), ...missing.map(({ code }) => code)])
  return [...codes].flatMap((code): Step[] => {
    const page = order[code]
    if (code === firstVM) return noVMs ? [{ code, title: t.firstVM, reason: t.firstVMHint, more: 0, page }] : []
    const [condition, ...others] = missing.filter((one) => one.code === code)
    return condition ? [{ code, title: titleOf(condition), reason: condition.hint ?? condition.reason, more: others.filter(({ cause }) => cause === undefined).length, condition, page }] : []
  })
}
