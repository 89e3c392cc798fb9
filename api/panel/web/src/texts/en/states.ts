/** The states of a VM. */
export default {
  pending: 'Pending',
  assigned: 'Assigned',
  starting: 'Starting',
  running: 'Running',
  paused: 'Paused',
  stopped: 'Stopped',
  down: 'Down',
  failed: 'Failed',
  incomplete: 'Import incomplete',
  migrating: 'Migrating',
  unknown: 'Unknown',
} as Record<string, string>
