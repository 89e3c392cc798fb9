import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'security',
  order: 50,
  title: areas.destinations.title,
  icon: 'network',
  href: '/destinations',
  kind: 'destination',
  pages: [{ path: '/destinations', load: () => import('./DestinationList.svelte') }],
  objects: [{ kind: 'destination', href: () => '/destinations', apart: true }],
} satisfies Area
