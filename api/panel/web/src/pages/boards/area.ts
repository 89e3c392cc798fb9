import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.boards

export default {
  section: 'nodes',
  order: 30,
  title: t.title,
  icon: 'power',
  href: '/boards',
  kind: 'board',
  pages: [
    { path: '/boards', load: () => import('./BoardList.svelte') },
    { path: '/boards/:name/:tab?', load: () => import('./BoardPage.svelte') },
  ],
  commands: [{ title: t.create, icon: 'plus', run: () => route.go('/new/board') }],
  objects: [{ kind: 'board', href: (name) => `/boards/${name}`, apart: true }],
} satisfies Area
