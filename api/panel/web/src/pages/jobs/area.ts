import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.jobs

export default {
  section: 'tasks',
  order: 10,
  title: t.title,
  icon: 'clock',
  href: '/jobs',
  kind: 'job',
  pages: [
    { path: '/jobs', load: () => import('./JobList.svelte') },
    { path: '/jobs/:tenant/:name/:tab?', load: () => import('./JobPage.svelte') },
    { path: '/setup/job', load: () => import('./JobSetup.svelte') },
  ],
  commands: [{ title: t.setUp, synonyms: t.synonyms, icon: 'plus', run: () => route.go('/setup/job') }],
  objects: [{ kind: 'job', href: (name, tenant) => `/jobs/${tenant}/${name}` }],
} satisfies Area
