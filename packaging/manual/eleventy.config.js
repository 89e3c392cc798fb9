// Builds the manual; make manual runs it in the root of the repository. It writes:
//   build/manual           the site, whose links are all relative
//   build/manual-markdown  the Markdown with every file that it links to, for the package
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { posix as path } from 'node:path'
import * as pagefind from 'pagefind'
import { checkLinks } from './check.js'
import { markdown, preformatted, sectionsOf } from './markdown.js'
import { collect, isExternal, isImage, isMarkdown, pageOf, resolve } from './sources.js'

const site = 'build/manual'
const theme = 'packaging/manual/theme'
const index = 'docs/README.md'

const { files, directories } = collect()
const sections = new Map([...files].filter(([file]) => isMarkdown(file)).map(([file, text]) => [file, sectionsOf(text)]))
const titleOf = (file) => sections.get(file)?.[0]?.title ?? file
const relative = (from, to) => path.relative(path.dirname(from), to)

/** The navigation has a group for each section of the index, with the pages that it links to. */
const navigation = sections.get(index).slice(1).map(({ title, id, links }) => {
  const linked = new Set(links.filter((href) => !isExternal(href)).map((href) => resolve(index, href).file))
  return { title, id, pages: [...linked].map((file) => ({ title: titleOf(file), path: pageOf(file) })) }
})

/** Guides come first in the results of a search. Source files are not searched. */
function searchWeight(file) {
  if (!isMarkdown(file)) return 0
  if (/^docs\/(guide|runbooks)\//.test(file)) return 1
  return /^docs\/adr\/|^docs\/(changelog|corrections)\.md|^(?!docs\/)/.test(file) ? 0.3 : 0.6
}

function write(file, content) {
  mkdirSync(path.dirname(file), { recursive: true })
  writeFileSync(file, content)
}

function addPage(config, file, content) {
  const permalink = pageOf(file)
  const group = navigation.findLast(({ pages }) => pages.some((page) => page.path === permalink))
  config.addTemplate(`${permalink}.source`, content, {
    layout: 'page.njk', permalink, file, title: titleOf(file), sections: sections.get(file)?.slice(1), group, weight: searchWeight(file),
  })
}

/** render returns the HTML of a page, a source file or a directory's list. */
function render(file, text) {
  if (!isMarkdown(file) && files.has(file)) return `<h1>${markdown.utils.escapeHtml(file)}</h1>\n${preformatted(text)}`
  const from = files.has(file) ? file : `${file}/README.md`
  function rewrite(href) {
    if (isExternal(href) || href.startsWith('#')) return href
    const target = resolve(from, href)
    return relative(pageOf(file), pageOf(target.file)) + target.anchor
  }
  return markdown.render(text, { rewrite })
}

function listOf(directory) {
  const inside = [...files.keys()].filter((file) => file.startsWith(`${directory}/`))
  return `# ${directory}\n\n${inside.map((file) => `- [${titleOf(file)}](${path.relative(directory, file)})\n`).join('')}`
}

/** contents lists the pages of the index with their headings. The panel's links and its search use it. */
function contents() {
  const listed = new Set(navigation.flatMap(({ pages }) => pages.map((page) => page.path)))
  return [...sections].filter(([file]) => listed.has(pageOf(file))).map(([file, [first, ...rest]]) => ({
    path: pageOf(file),
    title: first.title,
    sections: searchWeight(file) === 1 ? rest.map(({ id, title }) => ({ id, title })) : [],
  }))
}

async function writeSearchIndex(pages) {
  const succeeded = (answer) => {
    if (answer.errors.length) throw new Error(`Pagefind: ${answer.errors.join('\n')}`)
    return answer
  }
  try {
    const search = succeeded(await pagefind.createIndex()).index
    for (const [url, content] of pages) {
      if (content.includes('<article data-pagefind-body')) succeeded(await search.addHTMLFile({ url, content }))
    }
    // The theme has its own search page, because the policy forbids the markup that Pagefind's writes.
    const needed = succeeded(await search.getFiles()).files.filter((file) => !/-ui\.|-highlight\.|-worker\./.test(file.path))
    for (const file of needed) write(`${site}/pagefind/${file.path}`, file.content)
  } finally {
    await pagefind.close()
  }
}

export default function (config) {
  config.addExtension('source', { compile: (text) => ({ file }) => render(file, text), compileOptions: { cache: false, permalink: 'raw' } })
  config.addGlobalData('navigation', navigation)
  config.addGlobalData('version', readFileSync('internal/release/VERSION', 'utf8').trim())
  config.addFilter('from', (to, page) => relative(page, to))
  config.addPassthroughCopy({ [`${theme}/manual.css`]: 'manual.css', [`${theme}/search.js`]: 'search.js' })
  config.addPassthroughCopy({ 'api/panel/web/public/icon.svg': 'icon.svg' })

  for (const [file, content] of files) {
    if (isImage(file)) config.addPassthroughCopy({ [file]: pageOf(file) })
    else addPage(config, file, content.toString())
  }
  for (const directory of directories) addPage(config, directory, listOf(directory))

  config.on('eleventy.after', async ({ results }) => {
    const pages = new Map(results.map(({ outputPath, content }) => [path.relative(site, outputPath), content]).sort())
    checkLinks(site, pages, new Map([...files.keys()].map((file) => [pageOf(file), file])))
    await writeSearchIndex(pages)
    for (const [file, content] of files) write(`build/manual-markdown/${file}`, content)
    write(`${site}/contents.json`, JSON.stringify(contents())) // last: a node serves only a site that has it
  })
  return { dir: { input: theme, layouts: 'layouts', output: site }, templateFormats: ['njk', 'source'] }
}
