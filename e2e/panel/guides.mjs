// The panel's links to the manual, and the manual's search: node guides.mjs, with the settings that guides_test.go gives it.
import { cpSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { laptop, watch } from './faults.mjs'
import { button, go, home, launch, open, patience, require, shots, signInWithKey, until } from './parts.mjs'

const axe = readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8')
const browser = await launch()
const page = await open(browser, { viewport: laptop })
const faults = watch(page)
const guide = page.locator('main header').getByRole('link', { name: 'Guide', exact: true })

// The manual has a browser of its own: nobody is signed in, and its pages may show flags, which those of the panel may not.
const site = await (await browser.newContext({ baseURL: home, ignoreHTTPSErrors: true, viewport: laptop })).newPage()
site.setDefaultTimeout(patience)
const siteFaults = watch(site)
site.on('request', (request) => request.url().startsWith(`${home}/manual/`) || faults.add(site.url(), `it requests ${request.url()}`))

/** look checks a page on a phone and a laptop. */
async function look(one, name) {
  await one.evaluate(axe)
  for (const [viewport, colorScheme] of [[{ width: 390, height: 844 }, 'dark'], [laptop, 'light']]) {
    await one.setViewportSize(viewport)
    await one.emulateMedia({ colorScheme })
    if (one === page) await faults.settled()
    const options = { runOnly: ['wcag2a', 'wcag2aa'], resultTypes: ['violations'], preload: false }
    const { violations } = await one.evaluate((options) => window.axe.run(options), options)
    for (const { id, nodes } of violations) faults.add(name, `${id}: ${nodes[0].html}`)
    if (await one.evaluate(() => document.documentElement.scrollWidth > innerWidth)) faults.add(name, `${name} is wider than the window`)
    await one.screenshot({ path: join(shots, `${name}.${colorScheme}.png`) })
  }
}

/** follow expects an action to open a tab with that page of the manual, and continues there in the manual's browser. */
async function follow(action, path, title) {
  // The wording of the new tab is not the panel's.
  await page.context().route('**/manual/**/*.html', (route) => route.fulfill({ contentType: 'text/html', body: '' }), { times: 1 })
  const [tab] = await Promise.all([page.context().waitForEvent('page'), action()])
  await tab.waitForURL(`${home}/manual/${path}`)
  await site.goto(tab.url())
  await tab.close()
  await site.getByRole('heading', { name: title, level: 1 }).waitFor()
  if (path.includes('#')) await site.locator(':target').waitFor()
}

async function withoutTheSite() {
  await signInWithKey(page)
  await go(page, '/help')
  await page.getByText('The manual is not installed on this node.').waitFor()
  if (await page.locator('a[href^="/manual"]').count()) throw new Error('the panel links to a manual that is missing')
  await look(page, 'panel-without-manual')
}

async function followLinks() {
  await page.getByRole('link', { name: 'Open the manual' }).waitFor()
  await look(page, 'panel-help')
  const links = await page.locator('nav a').evaluateAll((all) => all.map((link) => link.pathname))
  for (const path of [...new Set(links), '/vms/new', '/new/pool', '/setup/backups']) {
    await go(page, path)
    await faults.settled()
    await guide.waitFor()
  }
  await go(page, '/vms/default/web/snapshots')
  await page.getByRole('heading', { name: 'web', level: 1 }).waitFor()
  await look(page, 'panel-vm')
  await follow(() => guide.click(), 'guide/snapshots.html', 'Snapshots')
  await look(site, 'site-guide')

  await go(page, '/')
  await button(page, 'Details of Failover is disabled').click()
  const advice = page.getByRole('link', { name: /^Guide: High availability/ })
  await advice.waitFor()
  await look(page, 'panel-condition')
  await button(page.locator('main li', { hasText: 'All copies are on one host' }), 'How to fix').click()
  const inDialog = page.getByRole('dialog').getByRole('link', { name: /^Guide:/ })
  await inDialog.waitFor()
  await look(page, 'panel-how-to-fix')
  await follow(() => inDialog.click(), 'reference/recovery.html#copies-on-one-host', 'Recovery reference')
  await page.keyboard.press('Escape')
}

async function search() {
  await page.keyboard.press('Control+k')
  const field = page.getByRole('dialog').getByRole('combobox')
  await field.fill('quorum')
  await page.getByRole('option', { name: 'Quorum is lost' }).waitFor()
  await look(page, 'panel-search')
  await follow(() => page.getByRole('option', { name: 'Quorum is lost' }).click(), 'runbooks/majority-lost.html', 'Quorum is lost')

  await page.keyboard.press('Control+k')
  await field.fill('BitLocker recovery key')
  await page.getByRole('option', { name: 'Search the full text of the manual', selected: true }).waitFor()
  await follow(() => page.keyboard.press('Enter'), 'search.html?q=BitLocker+recovery+key', 'Search')
  const results = site.locator('#results')
  await results.getByRole('link', { name: 'BitLocker', exact: true }).click()
  await site.waitForURL(`${home}/manual/guide/windows.html#bitlocker`)

  await site.getByRole('searchbox').fill('snapshot')
  await site.keyboard.press('Enter')
  await results.locator('mark').first().waitFor()
  await look(site, 'site-search')
  const shown = await results.locator('li').count()
  await button(site, 'Show more results').click()
  await until('there are more results', async () => (await results.locator('li').count()) > shown)
  await site.getByRole('searchbox').fill('"snapshot of the moon"')
  await site.getByRole('status').getByText('0 pages match').waitFor()
}

try {
  await withoutTheSite()
  cpSync(process.env.MANUAL_BUILT, process.env.MANUAL_SERVED, { recursive: true })
  await page.reload()
  await followLinks()
  await search()
  for (const [name, path] of Object.entries({ index: '', diagrams: 'guide/pools.html', source: 'source/plugins/sdk/sdk.go.html' })) {
    await site.goto(`/manual/${path}`)
    await look(site, `site-${name}`)
  }
} catch (cause) {
  faults.add(page.url(), cause.stack)
  await page.screenshot({ path: join(shots, 'failed-panel.png') })
  await site.screenshot({ path: join(shots, 'failed-site.png') })
}
await browser.close()
const all = [...faults.all, ...siteFaults.all]
for (const [what, where] of all) console.log(`FAULT ${where}: ${what}`)
process.exitCode = all.length ? 1 : 0
