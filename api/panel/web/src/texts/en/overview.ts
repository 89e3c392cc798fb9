import { plural } from '../../format'
import areas from './areas'

const kinds: Record<string, string> = { vm: 'VM', api_key: 'API key', oidc_provider: 'OIDC provider', board: 'BMC' }

export default {
  title: areas.overview.title,
  led: (node: string) => `Leader: ${node}.`,
  failedTasks: 'Failed tasks',
  metricAlerts: 'Metric alerts',
  counts: { running: 'VMs running', stopped: 'VMs stopped', other: 'Other VMs', nodes: 'Nodes online', alerts: 'Alerts firing' },
  lastHour: 'Last hour',
  usedNow: 'used',
  historyNone: 'Graphs appear after a few minutes.',
  top: 'Top consumers',
  topBy: 'Sort top consumers by',
  topNone: 'No VMs are running.',
  vm: 'VM',
  measures: { cpu: 'CPU', memory: 'Memory', disk: 'Disk I/O', network: 'Network' },
  requested: (what: string) => `requested “${what}” for`,
  capacity: 'Capacity',
  cpus: 'vCPUs allocated',
  memory: 'Memory allocated',
  storage: 'Storage used',
  of: (used: string, whole: string) => `${used} of ${whole}`,
  load: 'Load',
  busy: 'CPU usage',
  used: 'Memory usage',
  nodes: 'Nodes',
  vms: (n: number) => plural(n, 'VM'),
  failed: 'failed',
  more: (n: number) => `${n} more are not shown.`,
  survives: 'High availability',
  tasks: 'Running tasks',
  tasksNone: 'No running tasks.',
  changes: 'Recent changes',
  did: (action: string, kind: string) =>
    `${{ create: 'created', delete: 'deleted' }[action] ?? 'changed'} ${kinds[kind] ?? kind.replaceAll('_', ' ')}`,
  others: (n: number) => `and ${n} more`,
  changesNone: 'No recent changes.',
  welcome: 'Create your first VM',
  welcomeHint: 'Create a VM here, or declare VMs in an HCL file and run debvisor apply.',
  first: 'New VM',
}
