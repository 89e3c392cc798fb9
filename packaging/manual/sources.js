// Finds the files of the manual: all of docs, and every file that a page links to.
import { existsSync, readFileSync, readdirSync, statSync } from 'node:fs'
import { posix as path } from 'node:path'
import { linksIn, parse } from './markdown.js'

export const isMarkdown = (file) => file.endsWith('.md')
export const isImage = (file) => /\.(png|svg)$/.test(file)
export const isExternal = (href) => /^([a-z]+:|\/\/)/i.test(href)
const inDocs = (file) => `${file}/`.startsWith('docs/')

/** failOn ends the build if there are dead links. Eleventy would print an exception four times, with its stack. */
export function failOn(dead) {
  if (!dead.length) return
  console.error(`manual: these links are dead:\n  ${dead.join('\n  ')}`)
  process.exit(1)
}

/** resolve returns the path in the repository that a link in a file leads to, and its anchor with the "#". */
export function resolve(from, href) {
  const [target, anchor] = href.split('#')
  const file = target ? path.join(path.dirname(from), decodeURIComponent(target)).replace(/\/$/, '') : from
  return { file, anchor: anchor ? `#${anchor}` : '' }
}

/** pageOf returns the path in the site that shows a file or directory of the repository. */
export function pageOf(file) {
  const name = inDocs(file) ? file.slice('docs/'.length) : `source/${file}`
  if (isImage(file)) return name
  if (statSync(file).isDirectory()) return path.join(name, 'index.html')
  return `${name.replace(/(^|\/)README\.md$/, '$1index').replace(/\.md$/, '')}.html`
}

/**
 * collect returns the content of each file by its path, and the directories of docs that need a page with their list of files.
 * A link to a directory of the source code becomes plain text, because the manual does not include whole packages.
 */
export function collect() {
  const all = readdirSync('docs', { recursive: true }).map((name) => `docs/${name}`)
  const queue = new Set(['README.md', 'CONTRIBUTING.md', 'SECURITY.md', ...all.filter((file) => statSync(file).isFile()).sort()])
  const files = new Map()
  const dead = []
  for (const from of queue) {
    files.set(from, readFileSync(from))
    if (!isMarkdown(from)) continue
    let text = files.get(from).toString()
    for (const href of linksIn(parse(text)).filter((one) => !isExternal(one))) {
      const { file } = resolve(from, href)
      if (href.startsWith('/') || file.startsWith('..') || !existsSync(file)) dead.push(`${from}: ${href}`)
      else if (statSync(file).isFile()) queue.add(file)
      else if (!inDocs(file)) text = text.replace(/\[([^\]]*)\]\(([^)]*)\)/g, (link, label, to) => (to === href ? label : link))
    }
    files.set(from, text)
  }
  failOn(dead)
  const directories = all.filter((name) => statSync(name).isDirectory() && !files.has(`${name}/README.md`)).sort()
  return { files, directories }
}
