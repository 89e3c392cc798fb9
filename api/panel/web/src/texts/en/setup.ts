/** Texts of the pages to which the setup checklist leads. */
export default {
  account: {
    title: 'Create your account',
    steps: { user: 'Name', password: 'Password' },
    about: 'This creates an administrator. Keep your API key too: it also works while the cluster has no quorum, and a password does not.',
    existing: 'Or set the password of an existing user',
    create: 'Create account',
    aboutPassword: (name: string) => `Choose a password. You are then signed in as ${name}.`,
    password: 'Password',
    passwordHint: 'At least 12 characters',
    repeat: 'Repeat the password',
    differs: 'The passwords differ',
    signIn: 'Set password and sign in',
  },
  network: {
    title: 'Set up a network',
    about: 'New VMs are connected to this network, unless you choose another one.',
    ways: {
      lan: {
        title: 'Your LAN',
        about: 'VMs join the network of the hosts through a bridge, and get their addresses from your DHCP server.',
        action: 'Use a bridge',
      },
      vlan: { title: 'A VLAN', about: 'VMs join one VLAN that your switch delivers to the bridge of every host.', action: 'Use a VLAN' },
      nat: {
        title: 'A private network',
        about: 'VMs reach each other and the internet, and need no change to your LAN. To reach them from outside, add forwards.',
        action: 'Use NAT',
      },
    },
  },
  storage: {
    title: 'Set up storage',
    about:
      'A VM can restart on another host only if its disks are in shared storage, or if it has a standby copy there. ' +
      'Standbys also work with the built-in pool “local”; this step is then done once a VM has one.',
    ways: {
      nfs: { title: 'A NAS', about: 'Every host mounts the same NFS export. A failover loses no writes.', action: 'Add NFS' },
      shared: { title: 'Ceph or a SAN', about: 'Every host uses your existing Ceph pool or LUN. A failover loses no writes.', action: 'Add a shared pool' },
      disks: {
        title: 'Disks in the hosts',
        about: 'Blank disks become a ZFS or LVM pool. Give each VM a standby; a failover then loses the writes since its last copy.',
        action: 'Choose disks',
      },
    },
  },
}
