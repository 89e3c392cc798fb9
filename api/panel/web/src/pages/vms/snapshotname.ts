/** temporaryName matches api.CopySnapshotName, so the cluster deletes the snapshot if this tab cannot. */
export async function temporaryName(): Promise<string> {
  const random = crypto.getRandomValues(new Uint8Array(5))
  const sum = new Uint8Array(await crypto.subtle.digest('SHA-256', random))
  return `copy-${[...random, ...sum.subarray(0, 3)].map((byte) => byte.toString(16).padStart(2, '0')).join('')}`
}
