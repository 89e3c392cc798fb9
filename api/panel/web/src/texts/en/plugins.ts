import areas from './areas'

export default {
  title: areas.plugins.title,
  about: 'Programs that add job actions, alert receivers and metrics. A node runs one only if its checksum is pinned.',
  none: 'No plugins. Install one on the nodes, and then add it here.',
  heads: ['Node', 'State', 'Version', 'Provides', 'Crashes', 'Details', ''],
  disabled: 'This plugin is disabled.',
  noNodes: 'No node has the labels that this plugin selects.',
  kills: 'This kills the plugin together with its running actions.',
  states: {
    idle: 'Idle', running: 'Running', failed: 'Failed', stopped: 'Stopped', pending: 'Pending', unknown: 'Node unreachable',
  } as Record<string, string>,
  verbs: { enable: 'Enable', disable: 'Disable', reload: 'Reload', test: 'Test' },
  done: { enable: 'enabled', disable: 'disabled', reload: 'reloading', test: 'test requested' },
}
