import { plural } from '../../format'

/** Texts of plans and their warnings. */
export default {
  warnings: (n: number) => plural(n, 'warning'),
  related: (n: number) => plural(n, 'related change'),
  provisional: 'chosen when applied',
  trashed: 'This moves to the trash',
  trashedHint: 'You can restore it from there until it expires, or until its pool is about to run out of space.',
  loss: { title: 'Confirm the loss of data', about: 'This change cannot be undone.', accept: 'Accept the loss' },
  plannedSeparately: 'Each VM is planned on its own, so the nodes may differ when all of them are placed.',
  moves: { title: 'VM placement', heads: ['VM', 'Target node', 'Notes'], none: 'None' },
  open: (what: string) => `Open ${what}`,
  newTab: '(in a new tab)',
  fixes: { standby: 'Add standby', ha: 'Turn on high availability', restart: 'Save and restart…', network: 'Choose a network' },
  manualMount: (nodes: string) => `You have to mount the share by hand on ${nodes}. The commands are shown after you save.`,
  invitation: 'A token is created, and shown once.',
  firstWords: /^(after|alert|an?|backups?|data|image|its?|job|network|no|nodes?|policy|pool|stopped|tenant|the|there|these|this|volume|without) /,
  /** Settings that the server names in the plans and help of other objects. */
  settings: {
    floating_ranges: 'floating ranges',
    forward_ports: 'forward ports',
    max_loss: 'the maximum loss',
    max_score: 'a maximum score',
    memory_max_bytes: 'its maximum memory',
    pool_full_percent: 'the limit at which it counts as full',
    pool_warn_percent: 'its warning limit',
    scan_guests: 'guest scanning',
    signed_image: 'a signed image',
    shutdown_timeout: 'its shutdown timeout',
  } as Record<string, string>,
}
