import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.users

export default {
  section: 'access',
  order: 0,
  title: t.title,
  icon: 'user',
  href: '/users',
  kind: 'user',
  pages: [
    { path: '/users', load: () => import('./UserList.svelte') },
    { path: '/setup/account', load: () => import('./AccountSetup.svelte') },
    { path: '/users/:name/:tab?', load: () => import('./UserPage.svelte') },
  ],
  commands: [{ title: t.create, icon: 'plus', run: () => route.go('/new/user') }],
  objects: [{ kind: 'user', href: (name) => `/users/${name}` }],
} satisfies Area
