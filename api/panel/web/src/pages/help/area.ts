import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'overview',
  order: 10,
  title: areas.help.title,
  icon: 'help',
  href: '/help',
  unlisted: true, // its link is below the sections
  pages: [{ path: '/help', load: () => import('./HelpPage.svelte') }],
} satisfies Area
