import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'cluster',
  order: 20,
  title: areas.cost.title,
  icon: 'cost',
  href: '/cost',
  kind: 'budget',
  lists: { budget: '/cost/budgets', price_book: '/cost/prices', node_cost: '/cost/prices', cost_config: '/cost/prices' },
  pages: [{ path: '/cost/:tab?', load: () => import('./CostPage.svelte') }],
} satisfies Area
