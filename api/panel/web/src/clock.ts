let ahead = 0 // ms

/** noteTime reads the cluster's time from a response. Nodes send it only while it differs from their clocks. */
export function noteTime(response: Response): void {
  const time = Date.parse(response.headers.get('X-Debvisor-Time') ?? '')
  ahead = Number.isNaN(time) ? 0 : time - Date.now()
}

/** clusterNow is the time in ms that stored timestamps are compared with. */
export const clusterNow = (): number => Date.now() + ahead
