export default {
  manual: 'Every node serves the manual, with the recovery runbooks. It needs no sign-in, quorum or internet access.',
  noManual: 'The manual is not installed on this node. The Debian package includes it, and the source code has it in the directory docs.',
  open: 'Open the manual',
  search: 'Search the full text of the manual',
  topics: {
    Shortcuts: {
      'Ctrl+K': 'Find an object, a page or a guide, or run an action such as “migrate web”.',
      '/': 'Filter the list.',
      'Arrow keys, Enter': 'Move through a list or the tree, and open a row.',
      Space: 'Select a row, to act on several VMs at once.',
      'Right click, Shift+F10': 'Show the actions of a VM, node or pool.',
    },
    'Protection of VMs': {
      Snapshot: 'An earlier state to roll back to. It is stored with the disks, and is lost with them.',
      Backup: 'An encrypted copy in a backup store. It can survive the loss of the VM, its host and the cluster.',
      Standby: 'A copy of local disks on another node, which is updated regularly. The VM can start from it if its node fails.',
      'High availability (HA)': 'The VM restarts on another node automatically. It needs fencing, and shared storage or a standby.',
      RPO: 'Recovery point objective: how old the newest copy may be, and so how much work you can lose.',
      RTO: 'Recovery time objective: how long a restore may take.',
    },
    'The cluster': {
      Quorum: 'A majority of the voting nodes. Without it, nothing can be changed.',
      Fencing: 'Making sure that a lost host has stopped before its VMs start elsewhere: by a watchdog, its BMC or the storage.',
      Cordon: 'Keep new VMs away from a node.',
      Drain: 'Cordon a node and migrate its VMs away, e.g. before maintenance.',
      Tenant: 'A group of VMs, volumes and networks with its own quota.',
      HCL: 'The text format in which the command line describes objects. You do not need it in the panel.',
    },
  } as Record<string, Record<string, string>>,
}
