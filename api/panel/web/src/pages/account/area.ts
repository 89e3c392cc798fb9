import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.account

export default {
  section: 'access',
  order: 70,
  title: t.title,
  icon: 'user',
  href: '/account',
  unlisted: true, // the account menu links to it
  pages: [{ path: '/account', load: () => import('./AccountPage.svelte') }],
  commands: [{ title: t.mfa, run: () => route.go('/account') }],
} satisfies Area
