import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.apps

export default {
  section: 'apps',
  order: 0,
  title: t.title,
  icon: 'app',
  href: '/apps',
  kind: 'app',
  lists: { catalog: '/apps/catalogs' },
  pages: [
    { path: '/apps/:tab?', load: () => import('./AppsPage.svelte') },
    { path: '/apps/:tenant/:name/upgrade', load: () => import('./UpgradePage.svelte') },
    { path: '/apps/:tenant/:name/remove', load: () => import('./RemovePage.svelte') },
    { path: '/apps/:tenant/:name/:tab?', load: () => import('./AppPage.svelte') },
    { path: '/marketplace/:catalog/:app', load: () => import('./InstallPage.svelte') },
  ],
  commands: [
    { title: t.install, synonyms: t.synonyms, icon: 'plus', run: () => route.go('/apps/marketplace') },
    { title: t.createCatalog, icon: 'plus', run: () => route.go('/new/catalog') },
  ],
  objects: [{ kind: 'app', href: (name, tenant) => `/apps/${tenant}/${name}` }],
} satisfies Area
