import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'nodes',
  order: 20,
  title: areas.hostConfigs.title,
  icon: 'node',
  href: '/host-configs',
  kind: 'host_config',
  pages: [
    { path: '/host-configs', load: () => import('./HostConfigList.svelte') },
    { path: '/host-configs/:name/:tab?', load: () => import('./HostConfigPage.svelte') },
  ],
  objects: [{ kind: 'host_config', href: (name) => `/host-configs/${name}`, apart: true }],
} satisfies Area
