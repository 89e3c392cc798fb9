import type { Deed } from '../pages/area'
import type { IconName } from '../parts/icons'
import { Finder } from '../parts/table'
import t from '../texts/en/panel'

/** Entry is a result of the command palette. */
export interface Entry {
  group: string
  title: string
  about: string
  icon: IconName
  words?: string // synonyms or addresses that also find it, separated by spaces
  tenant?: string
  run: () => void
}

/** Source holds the objects of one kind, and the actions on them. */
export interface Source {
  entries: readonly Entry[]
  deeds: readonly Deed[]
}

const objectsMax = 12
const targetsMax = 4 // objects that one action is offered for
const verbMin = 3 // letters after which a verb alone is offered

const textOf = (entry: Entry): string => `${entry.title} ${entry.about} ${entry.words ?? ''}`
const finders = new WeakMap<readonly Entry[], Finder<Entry>>()

/** rank is 0 for an exact name or address, 1 for the start of a name, and 2 for any other match. */
function rank(entry: Entry, query: string): number {
  if (entry.title === query || ` ${entry.words ?? ''} `.includes(` ${query} `)) return 0
  return entry.title.startsWith(query) ? 1 : 2
}

function ranked(entries: readonly Entry[], query: string): Entry[] {
  const ranks: Entry[][] = [[], [], []]
  for (const entry of entries) ranks[rank(entry, query)]!.push(entry)
  return ranks.flat()
}

function matches(entries: readonly Entry[], query: string): Entry[] {
  if (!finders.has(entries)) finders.set(entries, new Finder(textOf))
  return ranked(finders.get(entries)!.find(entries, query), query)
}

/** offer lists an action for the first objects that it applies to. */
function offer(deed: Deed, objects: readonly Entry[]): Entry[] {
  const offers: Entry[] = []
  for (const { title, about, tenant = '' } of objects) {
    if (offers.length === targetsMax) break
    if (deed.fits?.(title, tenant) === false) continue
    offers.push({ group: t.searchActions, title: `${deed.title} ${title}`, about, icon: deed.icon, run: () => deed.run(title, tenant) })
  }
  return offers
}

/** objectOf returns the words that remain without the action's verb, or undefined if the words do not name the action. */
function objectOf(deed: Deed, words: string[]): string | undefined {
  const verbs = `${deed.title} ${deed.synonyms ?? ''}`.toLowerCase().split(' ')
  const rest = words.filter((word) => !verbs.some((verb) => verb.startsWith(word)))
  if (rest.length === words.length) return undefined
  // In "stop st", the second word is the start of a name.
  return rest.length || words.length === 1 || verbs.includes(words.at(-1)!) ? rest.join(' ') : words.at(-1)
}

/** search finds objects, pages, commands, and actions such as "migrate web-1". The likeliest result comes first. */
export function search(typed: string, sources: readonly Source[], fixed: readonly Entry[]): Entry[] {
  const words = typed.toLowerCase().split(/\s+/).filter(Boolean)
    .map((word) => (/^([\da-f]{2}-){5}[\da-f]{2}$/.test(word) ? word.replaceAll('-', ':') : word)) // a MAC as Windows shows it
  const query = words.join(' ')
  const pages = fixed.filter((entry) => words.every((word) => ` ${textOf(entry)}`.toLowerCase().includes(` ${word}`)))
  if (!query) return pages

  const found = sources.map(({ entries }) => matches(entries, query).slice(0, objectsMax))
  const objects = ranked(found.flat(), query).slice(0, objectsMax)
  const named: Entry[] = []
  const suggested: Entry[] = []
  for (const [i, { entries, deeds }] of sources.entries()) {
    for (const deed of deeds) {
      const name = objectOf(deed, words)
      if (name) {
        // A full name means that object: "start web" must not lead to web-2 because web is running.
        const all = matches(entries, name)
        const exact = all.filter((entry) => rank(entry, name) === 0)
        named.push(...offer(deed, exact.length ? exact : all))
      } else if (name === '' && query.length >= verbMin) suggested.push(...offer(deed, entries))
      else if (objects[0] && objects[0] === found[i]![0]) suggested.push(...offer(deed, [objects[0]]))
    }
  }
  const close = (entry: Entry): boolean => rank(entry, query) < 2
  return [...named, ...objects.filter(close), ...pages, ...objects.filter((entry) => !close(entry)), ...suggested]
}
