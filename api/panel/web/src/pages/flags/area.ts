import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'cluster',
  order: 50,
  title: areas.flags.title,
  icon: 'flag',
  href: '/flags',
  kind: 'flag',
  unlisted: true, // the search and the list of all objects lead to it
  pages: [
    { path: '/flags', load: () => import('./FlagList.svelte') },
    { path: '/flags/:tenant/:name/:tab?', load: () => import('./FlagPage.svelte') },
  ],
  objects: [{ kind: 'flag', href: (name, tenant) => `/flags/${tenant}/${name}` }],
} satisfies Area
