import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'security',
  order: 10,
  title: areas.compliance.title,
  icon: 'audit',
  href: '/compliance',
  kind: 'compliance_rule',
  pages: [
    { path: '/compliance/rules/:name/:tab?', load: () => import('./RulePage.svelte') },
    { path: '/compliance/:standard?', load: () => import('./CompliancePage.svelte') },
  ],
  commands: [{ title: areas.compliance.create, icon: 'plus', run: () => route.go('/new/compliance_rule') }],
  objects: [
    { kind: 'compliance_rule', href: (name) => `/compliance/rules/${name}`, apart: true },
    { kind: 'compliance_report', href: (name) => `/compliance/${name.split('-')[0]}?saved=${name}`, apart: true },
  ],
} satisfies Area
