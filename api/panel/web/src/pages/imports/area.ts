import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'vms',
  order: 10,
  title: areas.imports.title,
  icon: 'upload',
  href: '/import',
  kind: 'vm',
  unlisted: true,
  pages: [
    { path: '/import', load: () => import('./ImportPage.svelte') },
    { path: '/export', load: () => import('./ExportPage.svelte') },
  ],
} satisfies Area
