// The journal and the reboot of a node, and the upgrade of debvisor: node upgrade.mjs, with the settings that upgrade_test.go gives it.
import assert from 'node:assert'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { inspect as inspectPage, laptop, watch } from './faults.mjs'
import { button, confirm, go, launch, open, require, shots, signInWithKey } from './parts.mjs'

const browser = await launch()
const page = await open(browser, { viewport: laptop })
await signInWithKey(page)
await page.evaluate(readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8'))
const faults = watch(page)

const main = page.locator('main')
const dialog = page.getByRole('dialog')
const inspect = (name) => inspectPage(page, faults, join(shots, name))

// patched changes the answers of a route, for states that a simulated cluster does not have.
const patched = (path, change) =>
  page.route(
    (url) => url.pathname === path,
    async (route) => {
      const response = await route.fetch()
      const json = await response.json()
      change(json)
      await route.fulfill({ response, json })
    },
  )

async function readJournal() {
  await go(page, '/nodes/node2/log')
  faults.deaf = true // the refusal is expected
  await main.getByLabel('Source').selectOption('libvirt')
  await main.getByText(/is simulated, and has no systemd journal/).first().waitFor()
  await page.screenshot({ path: join(shots, 'no-journal.png') })
  faults.deaf = false
  await page.route(/\/journal\?/, (route) => {
    const query = new URL(route.request().url()).searchParams
    const message = `<b>${query.get('source')}</b> ${query.get('boot')} ${query.get('before') || 'newest'}`
    const lines = [6, 3].map((priority) => ({ time: '2026-01-31T12:00:00Z', program: 'kernel', priority, message }))
    return route.fulfill({ json: { node: 'node2', lines, older: query.get('before') ? undefined : 'older' } })
  })
  await main.getByLabel('Source').selectOption('kernel')
  await main.getByLabel('Boot', { exact: true }).selectOption('previous')
  await main.getByText('<b>kernel</b> previous newest').first().waitFor()
  await inspect('journal')
  await button(page, 'Older').click()
  await main.getByText('previous older').first().waitFor()
  assert.equal(await button(page, 'Older').count(), 0)
}

async function reboot() {
  await go(page, '/nodes/node2')
  await main.getByText('ssh root@').waitFor()
  await inspect('node')
  faults.deaf = true
  await button(page, 'Reboot').click()
  await dialog.getByText(/cannot migrate: .*pinned/).first().waitFor()
  await page.screenshot({ path: join(shots, 'reboot-refused.png') })
  await dialog.getByLabel('VMs that cannot migrate').selectOption('shutdown')
  await dialog.getByText(/pinned.*shut down and restarted/).waitFor()
  faults.deaf = false
  await inspect('reboot')
  await confirm(page, 'Reboot')
  await main.getByText(/^Rebooted /).waitFor()
}

async function upgrade() {
  await page.keyboard.press('Control+k')
  await dialog.getByRole('combobox').fill('upgrade')
  await page.getByRole('option', { name: 'Upgrade debvisor' }).first().click()
  await main.getByText('Upgrade available').nth(2).waitFor()
  await button(page, 'Check for a new release').click()
  await confirm(page, 'Check for a new release')
  await main.getByText('Checking for a new release').waitFor()
  await main.getByText('Checking for a new release').waitFor({ state: 'detached' })
  await inspect('available')
  await button(page, 'Upgrade').click()
  await dialog.getByText(/node2 goes from release/).waitFor()
  await inspect('upgrade')
  await confirm(page, 'Upgrade')
  await main.getByText('Up to date').nth(2).waitFor()

  await patched('/v1/cluster', (status) => status.members.forEach((member) => member.cluster_version++))
  await patched('/v1/updates', ({ hosts }) => {
    Object.assign(hosts[2].status.release, { candidate: undefined, problem: 'no apt repository offers debvisor' })
  })
  await go(page, '/nodes')
  await go(page, '/upgrade')
  await main.getByText('Add an apt repository').waitFor()
  await main.getByRole('button', { name: /^Activate version/ }).waitFor()
  await inspect('activate')
  await page.unrouteAll({ behavior: 'ignoreErrors' })
}

try {
  await readJournal()
  await reboot()
  await upgrade()
} catch (cause) {
  faults.add(page.url(), cause.stack)
  await page.screenshot({ path: join(shots, 'failed.png') })
}
await browser.close()
for (const [what, where] of faults.all) console.log(`FAULT ${where}: ${what}`)
process.exitCode = faults.all.size ? 1 : 0
