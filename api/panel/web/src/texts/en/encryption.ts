export default {
  title: 'Encryption at rest',
  states: { encrypted: 'Encrypted', declared: 'Declared encrypted', plain: 'Not encrypted', unknown: 'Unknown', none: 'None' } as Record<string, string>,
  dataDirectory: 'Data directory',
  libvirt: 'libvirt state',
  swap: 'Swap',
  pool: (name: string) => `Pool ${name}`,
  passphrase: 'May need a passphrase at boot',
  part: (name: string, pool?: string, node?: string) => `${name}${pool ? ` in pool ${pool}` : ''}${node ? ` on ${node}` : ''}`,
}
