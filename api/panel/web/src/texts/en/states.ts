/** The states of a VM. */
export default {
  pending: 'Pending',
  assigned: 'Assigned',
  starting: 'Starting',
  running: 'Running',
  paused: 'Paused',
  stopped: 'Stopped',
  failed: 'Failed',
  migrating: 'Migrating',
  unknown: 'Unknown',
} as Record<string, string>
