import areas from './areas'

export default {
  title: areas.boards.title,
  about:
    'A baseboard management controller (BMC) controls a server’s power independently of its operating system. ' +
    'If a node becomes unreachable, another node asks its BMC whether it is powered off. ' +
    'Not tested on real hardware: test your BMC before relying on it.',
  none: 'No BMCs are configured. With a BMC, a failed node’s VMs restart on other nodes as soon as it reports that the power is off.',
  delete: 'Delete',
  deleteTitle: (node: string) => `Delete the BMC of ${node}`,
  deleteAbout: 'The BMC itself is not changed. The cluster no longer uses it when the node fails.',
  deleted: 'Deleted.',
  node: 'Node',
  driver: 'Protocol',
  drivers: { redfish: 'Redfish', ipmi: 'IPMI' } as Record<string, string>,
  address: 'IP address',
  user: 'User',
  secret: 'Password',
  fingerprint: 'Certificate fingerprint',
  ca: 'CA certificates',
  system: 'System ID',
  uuid: 'System UUID',
  manual: 'Manual control only',
  description: 'Description',
  usedBy: 'Mode',
  people: 'Manual only',
  failover: 'Fencing and manual',
  answer: 'Last status',
  asked: 'Last checked',
  by: 'Checked by',
  trust: 'Certificate',
  trusts: { fingerprint: 'Pinned by fingerprint', ca: 'Signed by the configured CA', nodes: 'Trusted by the nodes' },
  state: {
    never: 'Not checked yet',
    away: 'Unreachable',
    on: 'Powered on',
    off: 'Powered off',
  },
  asks: 'Another node contacts the BMC. Not tested on real hardware.',
  power: {
    status: {
      verb: 'Check power',
      title: (node: string) => `Check the power state of ${node}`,
      about: 'Queries the BMC without changing the power state.',
      done: 'Power state updated.',
    },
    on: { verb: 'Power on', title: (node: string) => `Power on ${node}`, about: '', done: 'Node powered on.' },
    off: {
      verb: 'Power off',
      title: (node: string) => `Power off ${node}`,
      about: 'Its VMs stop immediately, without a shutdown. Drain the node first.',
      done: 'Node powered off.',
    },
    reset: {
      verb: 'Reset',
      title: (node: string) => `Reset ${node}`,
      about: 'The node reboots immediately, and its VMs stop without a shutdown. Drain the node first.',
      done: 'Node reset.',
    },
  },
}
