import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'cluster',
  order: 30,
  title: areas.licenses.title,
  icon: 'policy',
  href: '/licenses',
  kind: 'license',
  lists: { license_issuer: '/licenses' },
  pages: [{ path: '/licenses', load: () => import('./LicenseList.svelte') }],
  objects: ['license', 'software_license'].map((kind) => ({ kind, href: () => '/licenses', apart: true })),
} satisfies Area
