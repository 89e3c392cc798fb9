import areas from './areas'

export default {
  title: areas.tls.title,
  about: 'ACME certificates for this panel, and certificates for other services on the hosts. Both are renewed automatically.',
  none: 'No certificates yet.',
  name: 'Name',
  type: 'Type',
  types: { acme_certificate: 'ACME', service_certificate: 'Service' },
  names: 'DNS names',
  directory: 'Directory',
  state: 'State',
  states: { failed: 'Failed', pending: 'Pending', expired: 'Expired', valid: 'Valid', unused: 'No nodes' },
  allNodes: 'All nodes',
  serial: 'Serial number',
  expires: 'Expires',
  renewal: 'Next renewal',
  error: 'Last error',
  renew: 'Renew',
  renewAbout: 'Replaces the key and the certificate now. The current certificate stays in use until then.',
  renewing: 'The renewal has started.',
}
