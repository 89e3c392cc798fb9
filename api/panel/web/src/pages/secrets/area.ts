import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.secrets

export default {
  section: 'security',
  order: 30,
  title: t.title,
  icon: 'secret',
  href: '/secrets',
  kind: 'secret',
  lists: { secret_store: '/objects/secret_store', secret_hook: '/objects/secret_hook' },
  pages: [
    { path: '/secrets', load: () => import('./SecretList.svelte') },
    { path: '/secrets/:tenant/:name/:tab?', load: () => import('./SecretPage.svelte') },
  ],
  commands: [{ title: t.create, icon: 'plus', run: () => route.go('/secrets?new=yes') }],
  objects: [{ kind: 'secret', href: (name, tenant) => `/secrets/${tenant ?? 'default'}/${name}` }],
} satisfies Area
