import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'security',
  order: 0,
  title: areas.vulnerabilities.title,
  icon: 'policy',
  href: '/vulnerabilities',
  lists: { vuln_config: '/vulnerabilities/feed' },
  pages: [{ path: '/vulnerabilities/:tab?', load: () => import('./VulnerabilitiesPage.svelte') }],
} satisfies Area
