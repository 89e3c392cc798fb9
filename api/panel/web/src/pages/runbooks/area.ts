import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.runbooks

export default {
  section: 'alerts',
  order: 10,
  title: t.title,
  icon: 'task',
  href: '/runbooks',
  kind: 'runbook',
  lists: { proposal: '/runbooks/proposals' },
  pages: [
    { path: '/runbooks/:tab?', load: () => import('./RunbookList.svelte') },
    { path: '/runbook/:name/:tab?', load: () => import('./RunbookPage.svelte') },
    { path: '/proposal/:name/:tab?', load: () => import('./ProposalPage.svelte') },
  ],
  commands: [{ title: t.review, synonyms: t.synonyms, icon: 'check', run: () => route.go('/runbooks/proposals') }],
  objects: [
    { kind: 'runbook', href: (name) => `/runbook/${name}` },
    { kind: 'proposal', href: (name) => `/proposal/${name}`, apart: true },
  ],
} satisfies Area
