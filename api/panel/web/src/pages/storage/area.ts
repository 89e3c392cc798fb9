import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.storage

export default {
  section: 'storage',
  order: 0,
  title: t.title,
  icon: 'storage',
  href: '/storage',
  kind: 'volume',
  lists: { volume: '/storage/volumes' },
  pages: [
    { path: '/storage', load: () => import('./PoolList.svelte') },
    { path: '/storage/volumes', load: () => import('./VolumeList.svelte') },
    { path: '/storage/disks', load: () => import('./HostDisks.svelte') },
    { path: '/storage/unowned', load: () => import('../copies/UnownedList.svelte') },
    { path: '/pools/:name/:tab?', load: () => import('./PoolPage.svelte') },
    { path: '/volumes/:tenant/:name/:tab?', load: () => import('./VolumePage.svelte') },
  ],
  commands: [
    { title: t.createVolume, icon: 'plus', run: () => route.go('/new/volume') },
    { title: t.createPool, icon: 'plus', run: () => route.go('/new/pool') },
  ],
  objects: [
    { kind: 'pool', href: (name) => `/pools/${name}` },
    { kind: 'volume', href: (name, tenant) => `/volumes/${tenant}/${name}` },
  ],
} satisfies Area
