// What goes wrong in a page without anybody seeing it.

const streams = /\/v1\/events|[?&]wait=/ // answers that stay open on purpose

/**
 * watch collects errors of the page: what it writes to its console as errors,
 * which violations of its policy are among, exceptions, and requests that fail.
 */
export function watch(page) {
  const all = new Map() // where it was first, by what it is
  const open = new Set()
  const place = () => new URL(page.url()).pathname
  const add = (where, what) => watcher.deaf || all.has(what) || all.set(what, where)

  page.on('console', (message) => message.type() === 'error' && add(place(), message.text()))
  page.on('pageerror', (error) => add(place(), error.stack ?? String(error)))
  page.on('request', (request) => streams.test(request.url()) || open.add(request))
  page.on('requestfinished', (request) => open.delete(request))
  page.on('requestfailed', (request) => {
    open.delete(request)
    const why = request.failure()?.errorText
    if (why !== 'net::ERR_ABORTED') add(place(), `${request.method()} ${request.url()}: ${why}`) // a page that is left ends what it asked for
  })
  page.on('response', (response) => {
    if (response.status() < 400 || watcher.deaf) return
    const [where, what] = [place(), `${response.request().method()} ${response.url()}: status ${response.status()}`]
    response.text().then((text) => add(where, `${what}: ${text}`), () => add(where, what))
  })

  /** settled waits until the page has drawn what it asked for: nothing is open, and still is not after it has painted. */
  async function settled() {
    for (let quiet = 0; quiet < 2; quiet = open.size ? 0 : quiet + 1) {
      await page.evaluate(() => new Promise((done) => setTimeout(done, 60))) // the lists of the panel are drawn at most every 50 ms
    }
    await painted()
  }
  const painted = () => page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(() => done()))))
  const watcher = { all, add, settled, painted, deaf: false } // deaf while something fails on purpose
  return watcher
}

export const laptop = { width: 1280, height: 800 }
const phone = { width: 390, height: 844 }

/** inspect checks accessibility and width on a phone and a laptop, and saves screenshots under a path without extension. */
export async function inspect(page, faults, name) {
  for (const [viewport, colorScheme] of [[phone, 'dark'], [laptop, 'light']]) {
    await page.setViewportSize(viewport)
    await page.emulateMedia({ colorScheme })
    await faults.settled()
    const { violations } = await page.evaluate(() => window.axe.run({ runOnly: ['wcag2a', 'wcag2aa'], resultTypes: ['violations'] }))
    for (const { id, nodes } of violations) faults.add(name, `${id}: ${nodes[0].html}`)
    if (await page.evaluate(() => document.documentElement.scrollWidth > innerWidth)) faults.add(name, `${name} is wider than the window`)
    await page.screenshot({ path: `${name}.${colorScheme}.png`, fullPage: true })
  }
}

/** belowButtons runs in the page. A field that is scrolled under a form's bar of buttons is no neighbor of those. */
function belowButtons(selectors) {
  const bar = document.querySelector('form .bar')
  const isBelow = (field) => !bar.contains(field) && field.getBoundingClientRect().bottom > bar.getBoundingClientRect().top
  return !!bar && selectors.every((selector) => isBelow(document.querySelector(selector)))
}

/** namedByTheirText runs in the page. axe takes the two halves of a long name for separate words, although no gap is shown. */
function namedByTheirText(selectors) {
  return selectors.map((selector) => document.querySelector(selector)).every((link) => link.ariaLabel === link.textContent)
}

/** For some rules of axe, a function that says whether all the reported elements are in fact correct. */
export const falseAlarms = { 'target-size': belowButtons, 'label-content-name-mismatch': namedByTheirText }
