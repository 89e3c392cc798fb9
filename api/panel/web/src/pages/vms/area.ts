import { live } from '../../live/store.svelte'
import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area, Deed } from '../area'

const t = areas.vms

const vmOf = (name: string, tenant: string) => live.list('vm').get(`${tenant}/${name}`)
const instanceOf = (name: string, tenant: string) => live.list('instance').get(vmOf(name, tenant)?.id ?? '')

type Action = 'startVMs' | 'stopVMs' | 'restartVMs' | 'pauseVMs' | 'resumeVMs' | 'deleteVMs' | 'moveVMs' | 'cloneVMs'

/** deed opens the same dialog as the button on the VM's page. */
function deed(title: string, icon: Deed['icon'], what: Action, fits?: Deed['fits']): Deed {
  const run = async (name: string, tenant: string): Promise<void> => {
    const vm = vmOf(name, tenant)
    if (vm) (await import('./actions'))[what]([vm])
  }
  return { title, synonyms: t.synonyms[what], icon, fits, run: (name, tenant) => void run(name, tenant) }
}

function tab(title: string, icon: Deed['icon'], path: string): Deed {
  return { title, synonyms: t.synonyms[path], icon, run: (name, tenant) => route.go(`/vms/${tenant}/${name}/${path}`) }
}

const isOn = (name: string, tenant: string): boolean => vmOf(name, tenant)?.power !== 'off'

const deeds: Deed[] = [
  tab(t.console, 'console', 'console'),
  deed(t.start, 'play', 'startVMs', (...vm) => !isOn(...vm)),
  deed(t.stop, 'stop', 'stopVMs', isOn),
  deed(t.restart, 'restart', 'restartVMs', isOn),
  deed(t.pause, 'pause', 'pauseVMs', (...vm) => instanceOf(...vm)?.state === 'running' && !instanceOf(...vm)?.pause),
  deed(t.resume, 'play', 'resumeVMs', (...vm) => !!(instanceOf(...vm)?.pause || instanceOf(...vm)?.sleeping)),
  deed(t.migrate, 'move', 'moveVMs'),
  deed(t.clone, 'copy', 'cloneVMs'),
  tab(t.edit, 'edit', 'edit'),
  tab(t.disks, 'storage', 'disks'),
  tab(t.snapshots, 'snapshot', 'snapshots'),
  tab(areas.backups.title, 'history', 'backups'),
  { title: areas.imports.export, icon: 'download', run: (name, tenant) => route.go(`/export?tenant=${tenant}&vm=${name}`) },
  deed(t.delete, 'delete', 'deleteVMs'),
]

function addresses(name: string, tenant: string): (string | undefined)[] {
  const nics = vmOf(name, tenant)?.nics ?? []
  return [...nics.flatMap((nic) => [nic.mac, ...(nic.addresses ?? [])]), ...(instanceOf(name, tenant)?.addresses ?? [])]
}

export default {
  section: 'vms',
  order: 0,
  title: t.title,
  icon: 'vm',
  href: '/vms',
  kind: 'vm',
  pages: [
    { path: '/vms', load: () => import('./VMList.svelte') },
    { path: '/vms/new', load: () => import('./VMForm.svelte') },
    { path: '/vms/:tenant/:name/edit', load: () => import('./VMEdit.svelte') },
    { path: '/vms/:tenant/:name/:tab?', load: () => import('./VMPage.svelte') },
  ],
  commands: [{ title: t.create, icon: 'plus', run: () => route.go('/vms/new') }],
  objects: [{ kind: 'vm', href: (name, tenant = 'default') => `/vms/${tenant}/${name}`, deeds, addresses }],
} satisfies Area
