// Checks the links of the finished site, including those of the navigation.
import { existsSync } from 'node:fs'
import { posix as path } from 'node:path'
import { isExternal, resolve } from './sources.js'

/** checkLinks throws if a link or anchor is dead, or if a page loads a file from another host. pages maps paths in dir to HTML. */
export function checkLinks(dir, pages) {
  const anchors = new Map([...pages].map(([page, html]) => [page, new Set(html.match(/(?<=<\w+ [^<>]*?\bid=")[^"]*/g))]))
  const faults = []
  for (const [page, html] of pages) {
    for (const [, tag, href] of html.matchAll(/<(\w+) [^<>]*?\b(?:href|src|action)="([^"]*)"/g)) {
      if (isExternal(href)) {
        if (tag !== 'a') faults.push(`${page}: loads ${href} from another host`)
        continue
      }
      const { file, anchor } = resolve(page, href)
      const hasAnchor = !anchor || anchors.get(file)?.has(decodeURIComponent(anchor.slice(1)))
      if (!existsSync(path.join(dir, file)) || !hasAnchor) faults.push(`${page}: ${href}`)
    }
  }
  if (faults.length) throw new Error(`dead links:\n${faults.join('\n')}`)
}
