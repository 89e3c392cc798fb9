// Markdown as GitHub renders it, with the same anchors, but without raw HTML.
import GithubSlugger from 'github-slugger'
import MarkdownIt from 'markdown-it'

export const markdown = new MarkdownIt()

const textOf = (inline) => inline.children.map((child) => (child.type === 'softbreak' ? ' ' : child.content)).join('')
const withoutComments = (text) => text.replace(/^<!--.*-->$/gm, '')

markdown.core.ruler.before('normalize', 'comments', (state) => {
  state.src = withoutComments(state.src)
})

markdown.core.ruler.push('attributes', ({ tokens, env }) => {
  const slugger = new GithubSlugger()
  for (const [i, token] of tokens.entries()) {
    if (token.type === 'heading_open') token.attrSet('id', slugger.slug(textOf(tokens[i + 1])))
    // The Content-Security-Policy forbids the style attribute that aligns a column.
    if (token.attrGet('style')) token.attrs = [['class', token.attrGet('style').replace('text-align:', '')]]
  }
  for (const [token, attribute] of references(tokens)) {
    if (env.rewrite) token.attrSet(attribute, env.rewrite(token.attrGet(attribute)))
  }
})

// Wide tables and commands scroll, also by keyboard.
markdown.renderer.rules.table_open = () => '<div class="table" tabindex="0"><table>\n'
markdown.renderer.rules.table_close = () => '</table></div>\n'
markdown.renderer.rules.fence = (tokens, i) => preformatted(tokens[i].content)
markdown.renderer.rules.code_block = markdown.renderer.rules.fence

export const preformatted = (text) => `<pre tabindex="0"><code>${markdown.utils.escapeHtml(text)}</code></pre>\n`

function references(tokens) {
  const attributes = { link_open: 'href', image: 'src' }
  const inline = tokens.flatMap((token) => token.children ?? [])
  return inline.filter(({ type }) => attributes[type]).map((token) => [token, attributes[token.type]])
}

export const parse = (text) => markdown.parse(text, {})

/** linksIn returns the targets of all links and images. */
export const linksIn = (tokens) => references(tokens).map(([token, attribute]) => token.attrGet(attribute))

/** sectionsOf splits a page at its headings of the first two levels. The first section has the page's title. */
export function sectionsOf(text) {
  const tokens = parse(text)
  const starts = [...tokens.keys()].filter((i) => tokens[i].type === 'heading_open' && tokens[i].tag <= 'h2')
  return starts.map((start, i) => ({
    title: textOf(tokens[start + 1]),
    id: tokens[start].attrGet('id'),
    links: linksIn(tokens.slice(start, starts[i + 1])),
  }))
}
