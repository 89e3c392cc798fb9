import { editHref, isWritable } from '../form/href'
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

// The first match counts. A dialog needs the whole command to match, so that no flag of the advice is dropped.
const remedies: [RegExp, (name: string, tenant: string) => Remedy][] = [
  [/^vm recover (\w\S*)$/, (name, tenant) => ({ label: t.recover, run: async () => (await copies()).recoverNewest(tenant, name) })],
  [/^vm recover (\w\S*) /, (name, tenant) => ({ label: t.copies, href: `/vms/${tenant}/${name}/copies` })],
  [/^vm adopt-disks (\S+)$/, (name, tenant) => ({ label: t.adopt, run: async () => (await copies()).adoptDisks(tenant, name) })],
  [/^vm (?:set|label) (\S+)/, (name, tenant) => ({ label: t.edit, href: `/vms/${tenant}/${name}/edit` })],
  [/^volume (adopt|discard) /, () => ({ label: t.unowned, href: '/storage/unowned' })],
  [/^cluster confirm-restore$/, () => ({ label: t.confirmRestore, run: async () => (await copies()).confirmRestore() })],
  [/^node confirm-off (\S+)$/, (name) => ({ label: t.confirmOff, href: `/nodes/${name}?confirm=off` })],
  [/^node uncordon (\S+)$/, (name) => ({ label: t.uncordon, run: async () => (await import('../pages/nodes/node')).open({ name }) })],
  [/^node update /, () => ({ label: t.updates, href: '/updates' })],
  [/^audit repair (\S+)/, (name) => ({ label: t.repairAudit, href: `/audit/verify?node=${name}` })],
  [/^backup create (\S+) --store STORE$/, (name, tenant) => ({ label: t.backUp, run: async () => (await vms()).backUpVMs([{ name, tenant }]) })],
  [/^backup-(policy|store) create /, () => ({ label: t.setUpBackups, href: '/setup/backups' })],
  [/^destination create /, () => ({ label: t.allow, href: '/destinations' })],
  [/^upgrade activate/, () => ({ label: t.activate, href: '/cluster' })],
  [/^license install /, () => ({ label: t.licenses, href: '/licenses' })],
]

/** remedyOf translates an advised command for which the server has no single request. */
export function remedyOf(advised = ''): Remedy | undefined {
  const tenantFlag = / --tenant (\S+)/
  const tenant = tenantFlag.exec(advised)?.[1] ?? 'default'
  const command = advised.replace(/^debvisor /, '').replace(tenantFlag, '')
  for (const [pattern, make] of remedies) {
    const found = pattern.exec(command)
    if (found) return make(found[1] ?? '', tenant)
  }
  const [noun = '', verb, name = ''] = command.split(' ')
  const kind = noun.replaceAll('-', '_')
  return verb === 'set' && isWritable(kind) && /^[a-z\d]/.test(name) ? { label: t.edit, href: editHref(kind, name, tenant) } : undefined
}
