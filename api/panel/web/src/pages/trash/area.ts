import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'backups',
  order: 20,
  title: areas.trash.title,
  icon: 'delete',
  href: '/trash',
  kind: 'trash',
  pages: [{ path: '/trash', load: () => import('./TrashList.svelte') }],
} satisfies Area
