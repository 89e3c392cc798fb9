import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'operations',
  order: 30,
  title: areas.jobs.title,
  icon: 'clock',
  href: '/jobs',
  kind: 'job',
  pages: [
    { path: '/jobs', load: () => import('./JobList.svelte') },
    { path: '/jobs/:tenant/:name/:tab?', load: () => import('./JobPage.svelte') },
  ],
  objects: [{ kind: 'job', href: (name, tenant) => `/jobs/${tenant}/${name}` }],
} satisfies Area
