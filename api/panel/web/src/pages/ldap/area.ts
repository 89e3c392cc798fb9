import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'access',
  order: 60,
  title: areas.ldap.title,
  icon: 'key',
  href: '/ldap',
  kind: 'ldap_provider',
  pages: [{ path: '/ldap', load: () => import('./ProviderList.svelte') }],
  objects: [{ kind: 'ldap_provider', href: () => '/ldap', apart: true }],
} satisfies Area
