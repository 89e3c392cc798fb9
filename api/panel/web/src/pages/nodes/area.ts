import { live } from '../../live/store.svelte'
import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area, Deed } from '../area'

const t = areas.nodes

const nodeOf = (name: string) => live.list('node').get(name)

function deed(what: 'drain' | 'close' | 'open', icon: Deed['icon'], fits?: Deed['fits']): Deed {
  const run = async (name: string): Promise<void> => {
    const node = nodeOf(name)
    if (node) (await import('./node'))[what](node)
  }
  return { title: t[what], synonyms: t.synonyms[what], icon, fits, run: (name) => void run(name) }
}

const reboot = async (name: string) => (await import('./scoped')).reboot({ name })

const deeds = [
  deed('drain', 'move'),
  deed('close', 'stop', (name) => !nodeOf(name)?.unschedulable),
  deed('open', 'play', (name) => !!nodeOf(name)?.unschedulable),
  { title: t.reboot, synonyms: t.synonyms.reboot, icon: 'restart' as const, run: (name: string) => void reboot(name) },
]

export default {
  section: 'nodes',
  order: 0,
  title: t.title,
  icon: 'node',
  href: '/nodes',
  kind: 'node',
  links: [{ title: t.updates, href: '/updates' }],
  pages: [
    { path: '/nodes', load: () => import('./NodeList.svelte') },
    { path: '/nodes/:name/:tab?', load: () => import('./NodePage.svelte') },
    { path: '/balance', load: () => import('./NodeBalance.svelte') },
    { path: '/updates', load: () => import('./NodeUpdates.svelte') },
    { path: '/upgrade', load: () => import('./Upgrade.svelte') },
  ],
  commands: [
    { title: t.balance, icon: 'move', run: () => route.go('/balance') },
    { title: t.updates, icon: 'restart', run: () => route.go('/updates') },
    { title: t.upgrade, synonyms: t.synonyms.upgrade, icon: 'restart', run: () => route.go('/upgrade') },
  ],
  objects: [{ kind: 'node', href: (name) => `/nodes/${name}`, deeds, addresses: (name) => [nodeOf(name)?.address?.replace(/^\[|\]?:\d+$/g, '')] }],
} satisfies Area
