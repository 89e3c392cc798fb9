import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.cluster

export default {
  section: 'cluster',
  order: 0,
  title: t.title,
  icon: 'cluster',
  href: '/cluster',
  kind: 'cluster',
  lists: { config: '/cluster/settings', monitoring_config: '/cluster/settings' },
  pages: [{ path: '/cluster/:tab?', load: () => import('./ClusterPage.svelte') }],
  commands: [
    { title: t.join, icon: 'plus', run: () => route.go('/cluster/join') },
    { title: t.edit, icon: 'edit', run: () => route.go('/cluster/settings') },
    { title: t.ha, run: () => route.go('/cluster/settings') },
  ],
  objects: [
    { kind: 'cluster', href: () => '/cluster', apart: true },
    { kind: 'config', href: () => '/cluster/settings' },
    { kind: 'certificate', href: (name) => `/cluster/certificates?q=${name}` },
  ],
} satisfies Area
