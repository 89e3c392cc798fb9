import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.sessions

export default {
  section: 'access',
  order: 40,
  title: t.title,
  icon: 'screen',
  href: '/sessions',
  kind: 'session',
  pages: [{ path: '/sessions', load: () => import('./SessionList.svelte') }],
} satisfies Area
