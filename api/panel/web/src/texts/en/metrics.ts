const traffic = {
  Disks: ['disk_read_bytes_per_second', 'disk_write_bytes_per_second'],
  Network: ['network_receive_bytes_per_second', 'network_send_bytes_per_second'],
}

export default {
  range: 'Range',
  ranges: { '': 'Live', '6h': '6 hours', '24h': '24 hours', '7d': '7 days', '30d': '30 days', '90d': '90 days', '365d': '1 year' },
  charts: {
    vm: { CPU: ['cpu_percent'], Memory: ['memory_used_bytes', 'memory_bytes', 'memory_rss_bytes'], ...traffic },
    node: { CPU: ['cpu_percent'], Memory: ['memory_used_bytes'], ...traffic },
    pool: { Space: ['used_bytes', 'size_bytes'] },
  } as Record<'vm' | 'node' | 'pool', Record<string, string[]>>,
  metrics: {
    cpu_percent: 'CPU usage',
    memory_used_bytes: 'memory used',
    memory_bytes: 'allocated',
    memory_rss_bytes: 'on the host',
    disk_read_bytes_per_second: 'disk reads',
    disk_write_bytes_per_second: 'disk writes',
    network_receive_bytes_per_second: 'received',
    network_send_bytes_per_second: 'sent',
    used_bytes: 'space used',
    size_bytes: 'size',
  } as Record<string, string>,
  none: 'There is no history in this range.',
  missing: (nodes: string) => `These nodes did not respond, so data may be missing: ${nodes}.`,
  anomalies: 'Anomalies',
  anomalyHeads: ['Start', 'Metric', 'Value', 'Expected', 'Changes in the hour before'],
  noAnomalies: 'No anomalies in this range. Detection covers the last 28 days.',
  learning: 'Still learning. Anomalies are reported after three days of history.',
  between: (low: string, high: string) => `${low} to ${high}`,
  change: (op: string, by: string, when: string) => `${op} by ${by}, ${when}`,
  trends: 'Trends',
  trendHeads: ['Metric', 'Trend', 'Confidence'],
}
