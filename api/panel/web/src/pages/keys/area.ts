import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.keys

export default {
  section: 'access',
  order: 30,
  title: t.title,
  icon: 'key',
  href: '/keys',
  kind: 'api_key',
  pages: [
    { path: '/keys', load: () => import('./KeyList.svelte') },
    { path: '/keys/:name/:tab?', load: () => import('./KeyPage.svelte') },
  ],
  commands: [{ title: t.create, icon: 'plus', run: () => route.go('/keys?new=yes') }],
  objects: [{ kind: 'api_key', href: (name) => `/keys/${name}` }],
} satisfies Area
