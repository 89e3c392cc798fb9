import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'cluster',
  order: 15,
  title: areas.alerts.title,
  icon: 'warn',
  href: '/alerts',
  kind: 'alert',
  pages: [
    { path: '/alerts/:tab?', load: () => import('./AlertList.svelte') },
    { path: '/alert/:name/:tab?', load: () => import('./AlertPage.svelte') },
  ],
  objects: [{ kind: 'alert', href: (name) => `/alert/${name}`, apart: true }],
} satisfies Area
