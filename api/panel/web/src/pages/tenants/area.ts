import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.tenants

export default {
  section: 'access',
  order: 20,
  title: t.title,
  icon: 'tenant',
  href: '/tenants',
  kind: 'tenant',
  pages: [
    { path: '/tenants', load: () => import('./TenantList.svelte') },
    { path: '/setup/tenant', load: () => import('./TenantSetup.svelte') },
    { path: '/tenants/:name/:tab?', load: () => import('./TenantPage.svelte') },
  ],
  commands: [{ title: t.create, icon: 'plus', run: () => route.go('/setup/tenant') }],
  objects: [{ kind: 'tenant', href: (name) => `/tenants/${name}` }],
} satisfies Area
