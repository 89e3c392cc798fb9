import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'system',
  order: 5,
  title: areas.cost.title,
  icon: 'cost',
  href: '/cost',
  kind: 'budget',
  pages: [{ path: '/cost/:tab?', load: () => import('./CostPage.svelte') }],
} satisfies Area
