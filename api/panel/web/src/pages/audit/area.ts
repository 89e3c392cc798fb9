import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.audit

export default {
  section: 'security',
  order: 20,
  title: t.title,
  icon: 'audit',
  href: '/audit',
  kind: 'journal',
  pages: [
    { path: '/audit', load: () => import('./AuditList.svelte') },
    { path: '/audit/verify', load: () => import('./Verify.svelte') },
    { path: '/audit/:id', load: () => import('./RecordPage.svelte') },
  ],
  objects: [{ kind: 'journal', href: (name) => `/audit/${name}`, apart: true }],
} satisfies Area
