import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.roles

export default {
  section: 'access',
  order: 10,
  title: t.title,
  icon: 'policy',
  href: '/roles',
  kind: 'role',
  pages: [
    { path: '/roles', load: () => import('./RoleList.svelte') },
    { path: '/roles/:name/:tab?', load: () => import('./RolePage.svelte') },
  ],
  commands: [
    { title: t.create, icon: 'plus', run: () => route.go('/new/role') },
    { title: t.denied, icon: 'policy', run: () => route.go('/roles') },
  ],
  objects: [{ kind: 'role', href: (name) => `/roles/${name}` }],
} satisfies Area
