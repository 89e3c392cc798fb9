import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.recovery

export default {
  section: 'backups',
  order: 10,
  title: t.title,
  icon: 'move',
  href: '/recovery',
  kind: 'recovery_plan',
  pages: [
    { path: '/recovery', load: () => import('./PlanList.svelte') },
    { path: '/recovery/:tenant/:name/:tab?', load: () => import('./PlanPage.svelte') },
    { path: '/failovers/:tenant/:name/:tab?', load: () => import('./FailoverPage.svelte') },
    { path: '/setup/recovery', load: () => import('./PlanSetup.svelte') },
  ],
  commands: [{ title: t.setUp, synonyms: t.synonyms, icon: 'plus', run: () => route.go('/setup/recovery') }],
  objects: [
    { kind: 'recovery_plan', href: (name, tenant) => `/recovery/${tenant}/${name}` },
    { kind: 'failover', href: (name, tenant) => `/failovers/${tenant}/${name}`, apart: true },
  ],
} satisfies Area
