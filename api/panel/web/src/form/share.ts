export type Protocol = 'nfs' | 'smb'

export interface Share {
  server: string
  path: string
}

/** splitShare reads HOST:/PATH, //HOST/SHARE, a URL or a Windows path; undefined for anything else, such as a host alone. */
export function splitShare(protocol: Protocol, source: string): Share | undefined {
  const [, server, path = ''] = /^(?:(?:nfs:|smb:)?\/\/)?([^/]*?):?\/([^/].*|)$/.exec(source.trim().replaceAll('\\', '/')) ?? []
  return server === undefined ? undefined : { server, path: protocol === 'nfs' ? `/${path}` : path }
}

/** joinShare is empty only if both parts are, so that half of a share is refused instead of ignored. */
export function joinShare(protocol: Protocol, share: Share): string {
  const server = share.server.trim()
  const path = share.path.trim()
  if (!server && !path) return ''
  const rooted = path && `/${path.replace(/^[/\\]/, '')}`
  if (protocol === 'smb') return `//${server}${rooted}`
  return /^[^[]*:.*:/.test(server) ? `[${server}]:${rooted}` : `${server}:${rooted}`
}
