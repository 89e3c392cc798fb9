// One browser with several tabs, which share one stream of events.
import { ask, open, signInWithKey, until } from './parts.mjs'

const row = (page, name) => page.locator(`main a[href="/vms/default/${name}"]`)
const make = (page, name) => ask(page, 'POST', '/v1/vms', { name, cpus: 1, memory_bytes: 64 << 20, power: 'off' })

// The streams of the browser that signed in earlier. One reading cannot tell this number: while a page reopens its stream for
// other kinds, the node briefly counts both the old and the new one.
const earlier = 1

/** streams is how many the node serves. */
async function streams(page) {
  const text = await (await ask(page, 'GET', '/metrics')).text()
  return Number(text.match(/^debvisor_http_open\{limit="streams"\} (\d+)$/m)[1])
}

/** another is one more tab of the same browser, at the VMs. */
async function another(context) {
  const page = await context.newPage()
  await page.goto('/vms')
  await row(page, 'web').waitFor()
  return page
}

/** shareViews saves a view in each tab: all have them all, and so has the cluster. */
async function shareViews(pages) {
  const views = (page) => page.getByRole('button', { name: 'Views', exact: true })
  for (const [i, page] of pages.entries()) {
    await views(page).click()
    await page.getByLabel('View name').fill(`Of tab ${i}`)
    await page.getByRole('button', { name: 'Save view' }).click()
    await page.getByRole('link', { name: `Of tab ${i}` }).waitFor()
    await page.keyboard.press('Escape')
  }
  for (const page of pages) {
    await views(page).click()
    for (const i of pages.keys()) await page.getByRole('link', { name: `Of tab ${i}` }).waitFor()
    await page.keyboard.press('Escape')
  }
  await until('the cluster has all views', async () => (await (await ask(pages[0], 'GET', '/v1/preferences')).json()).panel?.views?.vms?.length === pages.length)
}

/**
 * shareStream has one tab hear for all. Another goes on when that closes, or is frozen:
 * it shows all that happens meanwhile, and reads nothing again. Who signs out in one has
 * done so in all.
 */
export async function shareStream(browser) {
  const first = await open(browser)
  const context = first.context()
  await until('the page that signed in earlier has its stream', async () => (await streams(first)) === earlier)
  await signInWithKey(first)
  const second = await another(context)
  const third = await another(context)
  await make(first, 'in-all-tabs')
  for (const page of [second, third]) await row(page, 'in-all-tabs').waitFor()
  await until('one stream serves three tabs', async () => (await streams(first)) === earlier + 1)

  const read = []
  for (const page of [second, third]) page.on('request', (request) => /\/v1\/(vm|instance)s\?/.test(request.url()) && read.push(request.url()))
  const names = Array.from({ length: 12 }, (_, i) => `while-closing-${i}`)
  const made = (async () => {
    for (const name of names) await make(second, name)
  })()
  await first.close()
  await made
  for (const page of [second, third]) for (const name of names) await row(page, name).waitFor()
  await until('one stream serves the others', async () => (await streams(second)) === earlier + 1)

  const devtools = await context.newCDPSession(second)
  await devtools.send('Page.setWebLifecycleState', { state: 'frozen' })
  await make(third, 'while-frozen')
  await row(third, 'while-frozen').waitFor()
  await devtools.send('Page.setWebLifecycleState', { state: 'active' })
  await row(second, 'while-frozen').waitFor()
  if (read.length) throw new Error(`lists were read again: ${read}`)
  await shareViews([second, third])

  await third.getByRole('button', { name: 'Account', exact: true }).click()
  await third.getByText('Sign out', { exact: true }).click()
  for (const page of [second, third]) await page.getByRole('button', { name: 'Sign in', exact: true }).waitFor()
  await signInWithKey(third)
  await second.locator('#page h1').waitFor()
  await context.close()
}

/** keepApart is a browser whose tabs cannot agree who leads: each hears the cluster by a stream of its own. */
export async function keepApart(browser) {
  const first = await open(browser)
  const context = first.context()
  await context.addInitScript(() => delete Navigator.prototype.locks)
  await until('the page that signed in earlier has its stream', async () => (await streams(first)) === earlier)
  await signInWithKey(first)
  const second = await another(context)
  await until('each of two tabs has a stream', async () => (await streams(first)) === earlier + 2)
  await make(first, 'in-both-tabs')
  await row(second, 'in-both-tabs').waitFor()
  await context.close()
}
