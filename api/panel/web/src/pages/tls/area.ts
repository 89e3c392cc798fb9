import areas from '../../texts/en/areas'
import type { Area } from '../area'

export default {
  section: 'security',
  order: 40,
  title: areas.tls.title,
  icon: 'secret',
  href: '/tls',
  kind: 'certificate_state',
  pages: [
    { path: '/tls', load: () => import('./CertificateList.svelte') },
    { path: '/tls/:type/:name/:tab?', load: () => import('./CertificatePage.svelte') },
  ],
  objects: [
    { kind: 'acme_certificate', href: (name) => `/tls/acme/${name}`, apart: true },
    { kind: 'service_certificate', href: (name) => `/tls/service/${name}`, apart: true },
  ],
} satisfies Area
