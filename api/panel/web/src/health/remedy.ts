import type { Objects } from '../api/client'
import { createHref, editHref, isWritable } from '../form/href'
import texts from '../texts/en/health'

const t = texts.remedies

/** Remedy is the panel's way to do what a command does: a dialog with the plan, or a page. */
export interface Remedy {
  label: string
  href?: string
  run?: () => Promise<void>
}

const vms = () => import('../pages/vms/actions')
const copies = () => import('../pages/copies/copies')
const nodes = () => import('../pages/nodes/node')

interface Target {
  name: string
  tenant: string
  flags: string[]
}

const editVM = ({ name, tenant }: Target) => name && { label: t.edit, href: `/vms/${tenant}/${name}/edit` }
const unowned = () => ({ label: t.unowned, href: '/storage/unowned' })
const setUpBackups = () => ({ label: t.setUpBackups, href: '/setup/backups' })

/** exactly offers a dialog only for a command without further flags, so that none of the advice is dropped. */
const exactly = ({ name, flags }: Target, remedy: Remedy) => name && !flags.length && remedy

const remedies: Record<string, (target: Target) => Remedy | false | ''> = {
  'vm recover': (vm) =>
    exactly(vm, { label: t.recover, run: async () => (await copies()).recoverNewest(vm.tenant, vm.name) }) ||
    (vm.name && { label: t.copies, href: `/vms/${vm.tenant}/${vm.name}/copies` }),
  'vm adopt-disks': ({ name, tenant, flags }) =>
    (flags.length === 2 &&
      flags[0] === '--disk' && { label: t.merge, run: async () => (await copies()).mergeWrites(tenant, name, flags[1] ?? '') }) ||
    exactly(
      { name, tenant, flags: flags.filter((flag) => flag !== '--keep-restored') },
      { label: t.adopt, run: async () => (await copies()).adoptDisks(tenant, name, flags.length > 0) },
    ),
  'vm copies': ({ name, tenant }) => (name ? { label: t.copies, href: `/vms/${tenant}/${name}/copies` } : unowned()),
  'vm set': (vm) =>
    editVM(vm) || (vm.flags[0] === '--ha' && { label: t.turnOnHA, run: async () => (await import('../pages/vms/ha')).turnOnHA() }),
  'node token': () => ({ label: t.addNode, href: '/nodes?add' }),
  'vm label': editVM,
  'vm restart': (vm) => exactly(vm, { label: t.restart, run: async () => (await vms()).restartVMs([vm]) }),
  'vm cdrom': ({ tenant, flags: [name] }) => !!name && { label: t.disks, href: `/vms/${tenant}/${name}/disks` },
  'volume adopt': unowned,
  'volume discard': unowned,
  'cluster confirm-restore': ({ flags }) =>
    !flags.length && { label: t.confirmRestore, run: async () => (await copies()).confirmRestore() },
  'node confirm-off': (node) => exactly(node, { label: t.confirmOff, href: `/nodes/${node.name}?confirm=off` }),
  'node failover': (node) => exactly(node, { label: t.failOver, run: async () => (await nodes()).failOver({ name: node.name }) }),
  'node uncordon': (node) => exactly(node, { label: t.uncordon, run: async () => (await nodes()).open({ name: node.name }) }),
  'node update': () => ({ label: t.updates, href: '/updates' }),
  'node reboot': ({ name }) => name && { label: t.openNode, href: `/nodes/${name}` },
  'upgrade refresh': () => ({ label: t.upgrade, href: '/upgrade' }),
  'upgrade start': () => ({ label: t.upgrade, href: '/upgrade' }),
  'audit repair': ({ name }) => name && { label: t.repairAudit, href: `/audit/verify?node=${name}` },
  'backup create': ({ name, tenant, flags }) =>
    flags.length === 2 && flags[1] === 'STORE' && { label: t.backUp, run: async () => (await vms()).backUpVMs([{ name, tenant }]) },
  'backup hold': ({ name, tenant }) => name && { label: t.ransomware, href: `/ransomware?tenant=${tenant}&vm=${name}` },
  'backup-policy create': setUpBackups,
  'backup-store create': setUpBackups,
  'destination create': ({ flags }) => ({
    label: t.allow,
    href: createHref('destination', { address: flags[1], allow_http: flags.includes('--allow-http') || undefined }),
  }),
  'upgrade activate': () => ({ label: t.activate, href: '/cluster' }),
  'license install': () => ({ label: t.licenses, href: '/licenses' }),
}

/** remedyOf finds the dialog or page for an advised command for which the server has no single request. */
export function remedyOf(command?: Objects['AdviceParts']): Remedy | undefined {
  const tenant = command?.tenant ?? 'default'
  const [noun = '', verb, ...flags] = command?.words ?? []
  const first = flags[0]?.startsWith('-') ? '' : (flags.shift() ?? '')
  const name = /^[A-Z]/.test(first) ? '' : first // capitals stand for a value that only the user knows
  const make = remedies[`${noun} ${verb}`]
  if (make) return make({ name, tenant, flags }) || undefined
  const kind = noun.replaceAll('-', '_')
  return verb === 'set' && isWritable(kind) && name ? { label: t.edit, href: editHref(kind, name, tenant) } : undefined
}
