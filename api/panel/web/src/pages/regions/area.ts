import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'cluster',
  order: 10,
  title: areas.regions.title,
  icon: 'outside',
  href: '/regions',
  kind: 'region',
  pages: [{ path: '/regions', load: () => import('./RegionList.svelte') }],
} satisfies Area
