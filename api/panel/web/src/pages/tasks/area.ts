import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.tasks

export default {
  section: 'tasks',
  order: 0,
  title: t.title,
  icon: 'task',
  href: '/tasks',
  kind: 'task',
  pages: [
    { path: '/tasks', load: () => import('./TaskList.svelte') },
    { path: '/tasks/:name/:tab?', load: () => import('./TaskPage.svelte') },
  ],
  objects: [{ kind: 'task', href: (name) => `/tasks/${name}`, many: true }],
} satisfies Area
