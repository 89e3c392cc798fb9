import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'nodes',
  order: 40,
  title: areas.devices.title,
  icon: 'node',
  href: '/devices',
  kind: 'device_pool',
  pages: [
    { path: '/devices', load: () => import('./DeviceList.svelte') },
    { path: '/devices/pools/:name/:tab?', load: () => import('./DevicePoolPage.svelte') },
  ],
  commands: [{ title: areas.devices.create, icon: 'plus', run: () => route.go('/new/device_pool') }],
  objects: [
    { kind: 'device_pool', href: (name) => `/devices/pools/${name}`, apart: true },
    { kind: 'device_inventory', href: () => '/devices', apart: true },
  ],
} satisfies Area
