// The search page. It builds elements and never parses markup, so it runs under a policy that requires Trusted Types.
import * as pagefind from './pagefind/pagefind.js'

const pageSize = 8 // each result is one request, and nodes limit those of unauthenticated clients
const sectionsMax = 3
const pause = 250 // ms without a key before a search starts

const input = document.querySelector('input[name=q]')
const [status, list, more] = ['status', 'results', 'more'].map((id) => document.getElementById(id))
let found = []
let timer

function element(tag, properties, ...children) {
  const created = Object.assign(document.createElement(tag), properties)
  created.append(...children)
  return created
}

/** An excerpt is escaped text with <mark> around each match. */
function excerptOf({ excerpt }) {
  const entities = { '&lt;': '<', '&gt;': '>', '&amp;': '&', '&quot;': '"', '&#39;': "'", '&#x27;': "'" }
  const parts = excerpt.split(/<\/?mark>/).map((part) => part.replace(/&[#\w]+;/g, (entity) => entities[entity] ?? entity))
  return element('p', {}, ...parts.map((part, i) => (i % 2 ? element('mark', {}, part) : part)))
}

function resultOf(page) {
  const score = (section) => section.weighted_locations.reduce((sum, word) => sum + word.balanced_score, 0)
  const best = page.sub_results.toSorted((a, b) => score(b) - score(a)).slice(0, sectionsMax)
  const sections = page.sub_results.filter((section) => best.includes(section)).flatMap((section) =>
    section.title === page.meta.title ? [excerptOf(section)] : [element('a', { href: section.url }, section.title), excerptOf(section)])
  return element('li', {}, element('h2', {}, element('a', { href: page.url }, page.meta.title)), ...sections)
}

async function show(results, count) {
  const pages = await Promise.all(results.slice(0, count).map((result) => result.data()))
  if (results !== found) return // a newer search has ended meanwhile
  list.replaceChildren(...pages.map(resultOf))
  more.hidden = count >= results.length
}

async function search() {
  const query = input.value.trim()
  history.replaceState(null, '', `?${new URLSearchParams({ q: query })}`)
  const results = query ? (await pagefind.search(query)).results : []
  if (query !== input.value.trim()) return
  found = results
  await show(results, pageSize)
  if (results !== found) return
  const count = results.length === 1 ? '1 page matches' : `${results.length} pages match`
  status.textContent = query ? `${count} “${query}”.` : 'Type the words that you are looking for.'
}

function report(cause) {
  status.textContent = `The search failed: ${cause.message}. Reload the page to try again.`
}

await pagefind.options({ baseUrl: new URL('.', import.meta.url).pathname, noWorker: true, excerptLength: 24 })
input.addEventListener('input', () => {
  clearTimeout(timer)
  timer = setTimeout(() => search().catch(report), pause)
})
more.addEventListener('click', () => show(found, list.children.length + pageSize).catch(report))
input.value = new URLSearchParams(location.search).get('q') ?? ''
input.focus()
status.textContent = 'Searching…'
search().catch(report)
