import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'nodes',
  order: 10,
  title: areas.hostNetworks.title,
  icon: 'network',
  href: '/host-networks',
  kind: 'host_network',
  pages: [
    { path: '/host-networks', load: () => import('./HostNetworkList.svelte') },
    { path: '/host-networks/:name/edit', load: () => import('./HostNetworkForm.svelte') },
    { path: '/host-networks/:name/:tab?', load: () => import('./HostNetworkPage.svelte') },
  ],
  objects: [{ kind: 'host_network', href: (name) => `/host-networks/${name}`, apart: true }],
} satisfies Area
