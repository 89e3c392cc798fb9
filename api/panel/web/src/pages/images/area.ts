import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.images

export default {
  section: 'images',
  order: 0,
  title: t.title,
  icon: 'image',
  href: '/images',
  kind: 'image',
  pages: [
    { path: '/images', load: () => import('./ImageList.svelte') },
    { path: '/images/upload', load: () => import('./ImageUpload.svelte') },
    { path: '/images/fetch', load: () => import('./ImageFetch.svelte') },
    { path: '/images/:tenant/:name/:tab?', load: () => import('./ImagePage.svelte') },
  ],
  commands: [
    { title: t.upload, icon: 'upload', run: () => route.go('/images/upload') },
    { title: t.fetch, icon: 'download', run: () => route.go('/images/fetch') },
  ],
  objects: [{ kind: 'image', href: (name, tenant) => `/images/${tenant}/${name}` }],
} satisfies Area
