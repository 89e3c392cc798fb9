import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'operations',
  order: 70,
  title: areas.flags.title,
  icon: 'flag',
  href: '/flags',
  kind: 'flag',
  pages: [
    { path: '/flags', load: () => import('./FlagList.svelte') },
    { path: '/flags/:tenant/:name/:tab?', load: () => import('./FlagPage.svelte') },
  ],
  objects: [{ kind: 'flag', href: (name, tenant) => `/flags/${tenant}/${name}` }],
} satisfies Area
