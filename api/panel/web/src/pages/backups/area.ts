import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.backups

export default {
  section: 'backups',
  order: 0,
  title: t.title,
  icon: 'history',
  href: '/backups',
  kind: 'backup',
  lists: { backup_store: '/backups/settings', backup_policy: '/backups/settings' },
  pages: [
    { path: '/backups/:tab?', load: () => import('./BackupList.svelte') },
    { path: '/backups/:tenant/:name/:tab?', load: () => import('./BackupPage.svelte') },
    { path: '/backup-stores/:name/:tab?', load: () => import('./StorePage.svelte') },
    { path: '/backup-policies/:tenant/:name/:tab?', load: () => import('./PolicyPage.svelte') },
    { path: '/setup/backups', load: () => import('./BackupSetup.svelte') },
    { path: '/restore', load: () => import('./RestorePage.svelte') },
  ],
  commands: [
    { title: t.setUp, synonyms: t.synonyms, icon: 'plus', run: () => route.go('/setup/backups') },
    { title: t.restore, run: () => route.go('/restore') },
  ],
  objects: [
    { kind: 'backup', href: (name, tenant) => `/backups/${tenant}/${name}`, many: true },
    { kind: 'backup_store', href: (name) => `/backup-stores/${name}` },
    { kind: 'backup_policy', href: (name, tenant) => `/backup-policies/${tenant}/${name}` },
  ],
} satisfies Area
