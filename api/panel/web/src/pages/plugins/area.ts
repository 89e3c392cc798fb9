import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'cluster',
  order: 40,
  title: areas.plugins.title,
  icon: 'node',
  href: '/plugins',
  kind: 'plugin',
  pages: [{ path: '/plugins', load: () => import('./PluginList.svelte') }],
  objects: [{ kind: 'plugin', href: () => '/plugins', apart: true }],
} satisfies Area
