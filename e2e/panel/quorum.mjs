// A new tab on a node without quorum: node quorum.mjs, with the settings that outage_test.go gives it.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { inspect, laptop, watch } from './faults.mjs'
import { button, go, launch, open, require, shots, signInWithKey } from './parts.mjs'

const quietMax = 1_000 // ms
const loadingMax = 30_000 // ms: longer than a call to a node that hangs

const browser = await launch()
const page = await open(browser, { viewport: laptop })
const main = page.locator('main')
const card = main.getByRole('region', { name: 'Quorum lost' })
const requests = watch(page)
requests.deaf = true // many reads fail on purpose
const faults = []
page.on('pageerror', (error) => faults.push(error.stack))

// Failed reads are repeated, so a page without quorum may never be quiet.
const settled = () => Promise.race([requests.settled(), page.waitForTimeout(quietMax)])

async function look(name) {
  await page.evaluate(readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8'))
  await inspect(page, { settled, add: (where, what) => faults.push(`${where}: ${what}`) }, join(shots, name))
}

async function signIn() {
  await page.goto('/')
  await page.getByText('This node has no quorum').waitFor()
  await page.getByText('/root/admin.key').waitFor()
  await look('sign-in')
  await signInWithKey(page)
}

async function overview() {
  await card.getByText('From node1, 1 of 3 voters can be reached.').waitFor()
  for (const hasText of ['node2', 'node3']) await card.getByRole('listitem').filter({ hasText }).getByText(/no answer at \S+/).waitFor()
  await card.getByRole('listitem').filter({ hasText: 'Running' }).getByRole('link', { name: 'web' }).waitFor()
  await page.getByText('Last known state:').locator('time').waitFor()
  await main.getByText('The audit log is unavailable').waitFor()
  assert.equal(await page.getByRole('link', { name: /^Switch to/ }).count(), 0)
  assert.doesNotMatch(await main.innerText(), /enough if|lost if|kept if|All protected/)
  await look('overview')
  await card.getByText('If the missing voters are destroyed').click()
  await card.getByText('debvisor recover --look').waitFor()
  await look('recovery')
}

const row = (vm) => main.getByRole('row').filter({ has: page.getByRole('link', { name: vm, exact: true }) })

async function vms() {
  await go(page, '/vms')
  await row('web').getByText('Running').waitFor()
  await row('db').getByText('Unknown').waitFor()
  await page.getByRole('link', { name: 'See what to do' }).waitFor()
  await look('vms')
}

/** walk opens the pages that the menu and their tabs lead to. */
async function walk() {
  const paths = new Set(['/vms/default/web', '/vms/default/db', '/nodes/node1', '/nodes/node2', '/audit', '/users', '/keys'])
  for (const path of paths) {
    await go(page, path)
    await settled()
    const wrong = page.getByText(/Loading|Checking|Permission denied|not available to you/).filter({ visible: true }).first()
    await wrong.waitFor({ state: 'hidden', timeout: loadingMax }).catch(async () => faults.push(`${path}: ${await wrong.innerText()}`))
    const links = await page.locator('nav a[href^="/"]').evaluateAll((all) => all.map((link) => link.pathname))
    for (const link of links) if (!link.startsWith('/help')) paths.add(link)
  }
}

async function recover() {
  await go(page, '/')
  await card.waitFor()
  process.kill(Number(process.env.PANEL_STOPPED), 'SIGCONT')
  await card.waitFor({ state: 'hidden' })
  await main.getByText('The audit log is unavailable').waitFor({ state: 'hidden' })
  await button(main, 'Confirm node is powered off…').waitFor()
  await go(page, '/vms')
  await row('db').getByText('Running').waitFor()
}

try {
  for (const step of [signIn, overview, vms, walk, recover]) await step()
} catch (cause) {
  faults.push(cause.stack)
  await page.screenshot({ path: join(shots, 'failed.png'), fullPage: true })
}
await browser.close()
for (const fault of faults) console.log(`FAULT ${fault}`)
process.exitCode = faults.length ? 1 : 0
