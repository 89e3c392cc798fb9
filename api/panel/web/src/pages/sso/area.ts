import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'access',
  order: 50,
  title: areas.sso.title,
  icon: 'key',
  href: '/sso',
  kind: 'oidc_provider',
  pages: [{ path: '/sso', load: () => import('./ProviderList.svelte') }],
  objects: [{ kind: 'oidc_provider', href: () => '/sso', apart: true }],
} satisfies Area
