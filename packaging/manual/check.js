// Checks the links of the finished site, including those of the navigation.
import { existsSync } from 'node:fs'
import { posix as path } from 'node:path'
import { failOn, isExternal, resolve } from './sources.js'

/**
 * checkLinks ends the build if a link or anchor is dead, or if a page loads a file from another host. pages maps paths in dir to HTML,
 * and sources maps them to the files in the repository.
 */
export function checkLinks(dir, pages, sources) {
  const anchors = new Map([...pages].map(([page, html]) => [page, new Set(html.match(/(?<=<\w+ [^<>]*?\bid=")[^"]*/g))]))
  const faults = []
  for (const [page, html] of pages) {
    const source = sources.get(page) ?? page
    for (const [, tag, href] of html.matchAll(/<(\w+) [^<>]*?\b(?:href|src|action)="([^"]*)"/g)) {
      if (isExternal(href)) {
        if (tag !== 'a') faults.push(`${source}: ${href} is on another host, and the manual must work offline`)
        continue
      }
      const { file, anchor } = resolve(page, href)
      const hasAnchor = !anchor || anchors.get(file)?.has(decodeURIComponent(anchor.slice(1)))
      if (!existsSync(path.join(dir, file)) || !hasAnchor) faults.push(`${source}: ${href}`)
    }
  }
  failOn(faults)
}
