import { createHref } from '../../form/href'
import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.alerts

export default {
  section: 'alerts',
  order: 0,
  title: t.title,
  icon: 'warn',
  href: '/alerts',
  kind: 'alert',
  lists: {
    alert_rule: '/alerts/rules',
    silence: '/alerts/silences',
    receiver: '/alerts/routing',
    alert_route: '/alerts/routing',
    rotation: '/alerts/routing',
    oncall_override: '/alerts/routing',
  },
  pages: [
    { path: '/alerts/:tab?', load: () => import('./AlertList.svelte') },
    { path: '/alert/:name/:tab?', load: () => import('./AlertPage.svelte') },
    { path: '/setup/alerts', load: () => import('./AlertSetup.svelte') },
  ],
  commands: [
    { title: t.setUp, synonyms: t.synonyms, icon: 'plus', run: () => route.go('/setup/alerts') },
    { title: t.silence, synonyms: t.silenceSynonyms, icon: 'bell', run: () => route.go(createHref('silence')) },
  ],
  objects: [{ kind: 'alert', href: (name) => `/alert/${name}`, apart: true }],
} satisfies Area
