import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'access',
  order: 90,
  title: areas.licenses.title,
  icon: 'policy',
  href: '/licenses',
  kind: 'license',
  unlisted: true,
  lists: { license_issuer: '/licenses' },
  pages: [{ path: '/licenses', load: () => import('./LicenseList.svelte') }],
  objects: ['license', 'software_license'].map((kind) => ({ kind, href: () => '/licenses', apart: true })),
} satisfies Area
