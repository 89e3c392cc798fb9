import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import type { Area } from '../area'

const t = areas.networks

export default {
  section: 'networks',
  order: 0,
  title: t.title,
  icon: 'network',
  href: '/networks',
  kind: 'network',
  lists: { firewall: '/networks/firewalls', forward: '/networks/forwards', dns_zone: '/networks/dns' },
  links: [
    { title: t.firewalls, href: '/networks/firewalls', kind: 'firewall' },
    { title: t.forwards, href: '/networks/forwards', kind: 'forward' },
    { title: t.dns, href: '/networks/dns', kind: 'dns_zone' },
  ],
  pages: [
    { path: '/networks', load: () => import('./NetworkList.svelte') },
    { path: '/networks/firewalls', load: () => import('./FirewallList.svelte') },
    { path: '/networks/forwards', load: () => import('./ForwardList.svelte') },
    { path: '/networks/dns', load: () => import('../dns/ZoneList.svelte') },
    { path: '/dns/:tenant/:name/:tab?', load: () => import('../dns/ZonePage.svelte') },
    { path: '/networks/map', load: () => import('./NetworkMap.svelte') },
    { path: '/networks/:tenant/:name/:tab?', load: () => import('./NetworkPage.svelte') },
    { path: '/firewalls/:tenant/:name/:tab?', load: () => import('./FirewallPage.svelte') },
  ],
  commands: [
    { title: t.createNetwork, icon: 'plus', run: () => route.go('/new/network') },
    { title: t.createFirewall, icon: 'plus', run: () => route.go('/new/firewall') },
    { title: t.createForward, icon: 'plus', run: () => route.go('/new/forward') },
    { title: t.createZone, synonyms: 'domain dnssec nameserver', icon: 'plus', run: () => route.go('/new/dns_zone') },
  ],
  objects: [
    { kind: 'network', href: (name, tenant) => `/networks/${tenant}/${name}` },
    { kind: 'dns_zone', href: (name, tenant) => `/dns/${tenant}/${name}` },
    { kind: 'firewall', href: (name, tenant) => `/firewalls/${tenant}/${name}` },
  ],
} satisfies Area
