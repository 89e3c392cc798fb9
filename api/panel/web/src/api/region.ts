const place = 'debvisor.region' // in the storage of this tab

/** region is the peer that this tab shows; empty: the cluster that serves the panel. */
export const region = globalThis.sessionStorage?.getItem(place) ?? ''

// The caller's own account is always in the cluster that serves the panel. So are the forms, which a peer of an older release lacks.
const account = /^\/v1\/(sessions$|(session|password|factor|preferences|notifications|oidc|kinds|openapi\.json)([/?]|$))/

/** inRegion is the path under which the shown region answers a route. */
export function inRegion(path: string, name = region): string {
  return name && !account.test(path) ? `/v1/regions/${name}/api${path}` : path
}

/** showRegion loads the panel again, so that nothing of the former region stays on a page. */
export function showRegion(name: string): void {
  sessionStorage.setItem(place, name)
  location.assign('/')
}
