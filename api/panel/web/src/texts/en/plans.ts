import { plural } from '../../format'

/** Texts of plans and their warnings. */
export default {
  warnings: (n: number) => plural(n, 'warning'),
  trashed: 'This moves to the trash',
  trashedHint: 'You can restore it from there until it expires, or until its pool runs full.',
  plannedSeparately: 'Each VM is planned on its own, so the nodes may differ when all of them are placed.',
  moves: { title: 'VM placement', heads: ['VM', 'Target node', 'Notes'], none: 'None' },
  open: (what: string) => `Open ${what}`,
  newTab: '(in a new tab)',
  fixes: { standby: 'Add standby', ha: 'Turn on high availability', restart: 'Save and restart…', network: 'Choose a network' },
  manualMount: (nodes: string) => `You have to mount the share by hand on ${nodes}. The commands are shown after you save.`,
  invitation: 'A token is created, and shown once.',
  firstWords: /^(after|alert|an?|backups?|data|image|its?|job|network|no|nodes?|policy|pool|stopped|tenant|the|there|these|this|volume|without) /,
  /** Commands that a refusal often asks for, in words. */
  commands: [
    [/\buse --unmovable shutdown\b/, 'choose “Shut down and restart”'],
    [/ with --[a-z-]+(?: [A-Z=]+)?(?=: )/, ''],
    [/\bwith: debvisor destination create .*/, 'under Destinations'],
    [/\brun debvisor local setup-ha there, or debvisor cluster setup-ha for all hosts/, 'choose “Set up HA” in the cluster’s settings'],
    [/\brun: debvisor vm stop .*/, 'shut down the VM'],
    [/\brun: debvisor vm start .*/, 'start the VM'],
    [/\brun: debvisor vm unprotect .*/, 'unprotect the VM'],
    [/\brun: debvisor node confirm-off .*/, 'confirm that on the overview'],
    [/\brun:? debvisor upgrade activate\b/, 'activate the upgrade'],
  ] as [RegExp, string][],
  /** The end of a clause that only introduces a command or a flag. */
  commandTail: /,? (?:and then|and|or|then) (?:run|see)(?: again| instead)?$|(?<=\b(?:choose|name) .*) with --[a-z-]+(?: [A-Z=]+)?$/,
  /** A clause that says nothing without its command. */
  commandLead: /\b(?:run|see|use|with|of|after|again|instead)$|^;? ?(?:to|if|for) [^,]*$/i,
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
  /** The server's terms that need an explanation, as patterns and their replacements. */
  terms: [
    [/\bha = lease\b/g, 'high availability with watchdog fencing'],
    [/\bha = storage\b/g, 'high availability with storage fencing'],
    [/\bgets ha = none\b/g, 'loses high availability'],
    [/\bplacement\.node\b/g, 'its node setting'],
    [/\bclass ([AB])\b(?! \()/g, 'class $1 (watchdog fencing)'],
    [/\bclass C\b(?! \()/g, 'class C (storage fencing)'],
    [/\bclass D\b(?! \()/g, 'class D (no fencing)'],
    [/ (?:at|in) epoch \d+/g, ''],
    [/^invalid value \d+ \(allowed: ([^;]+); a number without a unit means bytes\)/g, 'Enter $1.'],
    [/: operation \d+: /g, ': '],
    [/(^| )vm (?=[a-z\d])/g, '$1VM '],
  ] as [RegExp, string][],
}
