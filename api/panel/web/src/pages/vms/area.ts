import { live } from '../../live/store.svelte'
import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area, Deed } from '../area'

const t = areas.vms

/** deed opens the dialog that a VM's page opens for the same. running is how the VM has to be; left out: either way. */
function deed(title: string, icon: Deed['icon'], what: 'startVMs' | 'stopVMs' | 'restartVMs' | 'deleteVMs' | 'moveVMs', running?: boolean): Deed {
  const fits = (name: string, tenant: string): boolean =>
    running === undefined || (live.list('instance').get(live.list('vm').get(`${tenant}/${name}`)?.id ?? '')?.state === 'running') === running
  const run = async (name: string, tenant: string): Promise<void> => {
    const vm = live.list('vm').get(`${tenant}/${name}`)
    if (vm) (await import('./actions'))[what]([vm])
  }
  return { title, synonyms: t.synonyms[what], icon, fits, run: (name, tenant) => void run(name, tenant) }
}

const deeds: Deed[] = [
  { title: t.console, icon: 'console', run: (name, tenant) => route.go(`/vms/${tenant}/${name}/console`) },
  deed(t.start, 'play', 'startVMs', false),
  deed(t.stop, 'stop', 'stopVMs', true),
  deed(t.restart, 'restart', 'restartVMs', true),
  deed(t.migrate, 'move', 'moveVMs', true),
  deed(t.delete, 'delete', 'deleteVMs'),
]

export default {
  section: 'compute',
  order: 0,
  title: t.title,
  icon: 'vm',
  href: '/vms',
  kind: 'vm',
  pages: [
    { path: '/vms', load: () => import('./VMList.svelte') },
    { path: '/vms/new', load: () => import('./VMForm.svelte') },
    { path: '/vms/:tenant/:name/edit', load: () => import('./VMForm.svelte') },
    { path: '/vms/:tenant/:name/:tab?', load: () => import('./VMPage.svelte') },
  ],
  commands: [{ title: t.create, icon: 'plus', run: () => route.go('/vms/new') }],
  objects: [{ kind: 'vm', href: (name, tenant = 'default') => `/vms/${tenant}/${name}`, deeds }],
} satisfies Area
