import { match } from '../route.svelte'
import t from '../texts/en/help'
import table from './guides.json'

/** Listed is a page in the site's contents.json. */
export interface Listed {
  path: string
  title: string
  sections: { id: string; title: string }[]
}

/** Guide is a page of the manual, or one of its sections. */
export interface Guide {
  title: string
  about?: string // of a section, the title of its page
  href: string
}

const root = '/manual/'
const resultsMax = 6
const queryMin = 2 // letters, as in "HA"

const kinds: Record<string, string> = table.kinds
const conditions: Record<string, string> = table.conditions
const names = (pattern: string): number => pattern.split(':').length
// A tab with its own guide comes before the pattern of its page.
const patterns = Object.entries(table.pages).sort(([a], [b]) => names(a) - names(b))
const generic = ['/objects/:kind/:tenant?/:name?/:tab?', '/new/:kind', '/edit/:kind/:tenant/:name']
const wordsOf = (text: string): string[] => text.toLowerCase().match(/[\p{L}\d]+/gu) ?? []

/** Manual finds guides among the pages that a node serves. */
export class Manual {
  constructor(private readonly pages: readonly Listed[]) {}

  /** resolve turns a reference such as guide/vms.md#pause into a link. An older site may lack the page. */
  private resolve(reference = ''): Guide | undefined {
    const [file = '', anchor] = reference.split('#')
    const page = this.pages.find(({ path }) => path === file.replace(/\.md$/, '.html'))
    return page && { title: page.title, href: root + page.path + (anchor ? `#${anchor}` : '') }
  }

  ofPage(path: string): Guide | undefined {
    const kind = generic.map((pattern) => match(pattern, path)?.kind).find(Boolean)
    return this.resolve(kind ? kinds[kind] : patterns.find(([pattern]) => match(pattern, path))?.[1])
  }

  ofCondition(code: string): Guide | undefined {
    return this.resolve(conditions[code])
  }

  /** search finds titles first, then headings, and ends with a link to the site's search of the full text. */
  search(query: string): Guide[] {
    const wanted = wordsOf(query)
    if (wanted.join('').length < queryMin) return []
    const within = (words: string[]) => (start: string) => words.some((word) => word.startsWith(start))
    const matches = (text: string): boolean => wanted.every(within(wordsOf(text)))
    const whole = ({ title }: Guide): number => wanted.filter((word) => wordsOf(title).includes(word)).length
    const ranked = (guides: Guide[]): Guide[] => guides.sort((a, b) => whole(b) - whole(a))

    const titled = this.pages.filter(({ title }) => matches(title))
    const pages = titled.map(({ title, path }) => ({ title, href: root + path }))
    const sections = this.pages.filter((page) => !titled.includes(page)).flatMap((page) =>
      page.sections
        .filter(({ title }) => matches(`${page.title} ${title}`))
        .map(({ id, title }) => ({ title, about: page.title, href: `${root}${page.path}#${id}` })),
    )
    const fullText = { title: t.search, href: `${root}search.html?${new URLSearchParams({ q: query.trim() })}` }
    return [...[...ranked(pages), ...ranked(sections)].slice(0, resultsMax), fullText]
  }
}
