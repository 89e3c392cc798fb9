import areas from '../../texts/en/areas'
import type { Area } from '../area'
import Overview from './Overview.svelte'

export default {
  section: 'overview',
  order: 0,
  title: areas.overview.title,
  icon: 'overview',
  href: '/',
  pages: [
    // Most come in here, so it is there with the first load, unlike all other pages.
    { path: '/', load: async () => ({ default: Overview }) },
    { path: '/setup/network', load: () => import('./SetupChoice.svelte') },
    { path: '/setup/storage', load: () => import('./SetupChoice.svelte') },
    { path: '/ransomware', load: () => import('../copies/RansomwarePage.svelte') },
  ],
} satisfies Area
