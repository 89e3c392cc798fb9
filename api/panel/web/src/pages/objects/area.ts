import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'cluster',
  order: 60,
  title: areas.objects.title,
  icon: 'columns',
  href: '/objects',
  pages: [
    { path: '/objects', load: () => import('./KindIndex.svelte') },
    { path: '/objects/:kind', load: () => import('./ListPage.svelte') },
    { path: '/objects/:kind/:tenant/:name/:tab?', load: () => import('./DetailPage.svelte') },
    { path: '/new/:kind', load: () => import('./FormPage.svelte') },
    { path: '/edit/:kind/:tenant/:name', load: () => import('./FormPage.svelte') },
  ],
} satisfies Area
