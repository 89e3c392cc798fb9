// Outages, repaired from the overview with its buttons alone: node outage.mjs, with the settings that outage_test.go gives it.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { inspect, laptop, watch } from './faults.mjs'
import { ask, button, confirm, go, launch, open, require, shots, signInWithKey } from './parts.mjs'

const browser = await launch()
const watchers = []

async function signIn(key) {
  const page = await open(browser, { viewport: laptop })
  await signInWithKey(page, key)
  await page.evaluate(readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8'))
  const faults = watch(page)
  watchers.push(faults)
  const main = page.locator('main')
  const dialog = page.getByRole('dialog')
  return {
    page,
    main,
    dialog,
    faults,
    look: (name) => inspect(page, faults, join(shots, name)),
    press: (text) => button(main, text).click(),
    row: (vm, text) => main.getByRole('table', { name: 'Affected VMs' }).locator('tr', { hasText: vm }).getByText(text).waitFor(),
    async submit(verb, typed) {
      if (typed) await dialog.getByLabel(`Type ${typed} to confirm`).fill(typed)
      await confirm(page, verb)
      await dialog.waitFor({ state: 'hidden' })
    },
  }
}

const { page, main, dialog, faults, look, press, row, submit } = await signIn()
const read = async (path) => (await ask(page, 'GET', path)).json()
const closeDialog = () => button(dialog.locator('footer').last(), 'Close').click()

/** refused runs steps in which the server refuses a plan on purpose. */
async function refused(steps) {
  faults.deaf = true
  await steps()
  await faults.settled()
  faults.deaf = false
}

async function node() {
  await row('db', /^Backup db-/)
  await row('db', /^Up to .* of writes/)
  await row('scratch', 'No copy')
  await page.setViewportSize({ width: 390, height: 844 })
  const next = await button(main, 'Confirm node is powered off…').boundingBox()
  const gauge = await main.getByRole('heading', { name: 'CPU', exact: true }).boundingBox()
  assert.ok(next.y + next.height < Math.min(844, gauge.y), 'the next step is not first on a phone')
  await look('confirm')

  const tenant = await signIn(process.env.PANEL_TENANT_KEY)
  await tenant.main.getByText(/Ask an administrator to bring node3 back/).waitFor()
  assert.doesNotMatch(await tenant.main.innerText(), /scratch|Confirm node/)
  await tenant.look('tenant')

  await press('Confirm node is powered off…')
  await dialog.getByRole('checkbox').first().check()
  await dialog.getByRole('checkbox').last().check()
  await confirm(page, 'Next')
  await submit('Confirm powered off', 'node3')
  await main.getByText('4 VMs down').waitFor()
  await tenant.press('Recover 1 VM')
  await tenant.submit('Recover')
  await tenant.row('shop', 'Recovered, running')
  await tenant.page.close()

  await look('recover')
  await refused(async () => {
    await press('Recover 2 VMs')
    await dialog.locator('li', { hasText: 'scratch' }).getByText('Skipped').waitFor()
  })
  await look('plan')
  await confirm(page, 'Recover 2 of 3')
  await dialog.getByText('2 done').waitFor()
  await closeDialog()
  for (const vm of ['db', 'mail']) await row(vm, 'Recovered, running')
  await refused(async () => {
    await press('Remove node…')
    const force = dialog.getByLabel('Remove even if it holds the only copy of a volume')
    assert.equal(await force.isChecked(), false)
    await force.check()
    await dialog.getByText(/the last usable copy/).waitFor()
  })
  await dialog.getByText(/scratch/).first().waitFor()
  await look('remove')
  await submit('Remove', 'node3')
  await main.getByRole('heading', { name: 'Node node3 was removed' }).waitFor()
  await look('replace')
  await press('Add node')
  await confirm(page, 'Create token')
  await dialog.getByText(/^debvisor join /).waitFor()
  await closeDialog()
  await main.getByText(/do not delete that VM/).waitFor()
  await ask(page, 'DELETE', '/v1/vms/scratch', undefined, { 'If-Match': `"${(await read('/v1/vms/scratch')).modified}"` })
  await press('Dismiss')
  await main.getByRole('heading', { name: /^Node node3/ }).waitFor({ state: 'hidden' })
}

/** manyVMs gives the card 500 VMs, by answering in place of the server. */
async function manyVMs() {
  const [incident] = await read('/v1/incidents')
  const vms = Array.from({ length: 500 }, (_, i) => ({ ...incident.vms[0], vm: `vm-${i}` }))
  const sent = new Set()
  await page.route(/\/v1\/incidents/, (route) => route.fulfill({ json: [{ ...incident, vms }] }))
  await page.route(/\/v1\/vms\/vm-\d+\/recover/, (route) => {
    if (!route.request().url().includes('plan=true')) sent.add(route.request().url())
    return route.fulfill({ json: {} })
  })
  await main.getByText('Can be recovered: 500').waitFor()
  await look('many')
  assert.ok((await main.getByRole('link', { name: /^vm-/ }).count()) < 20)
  await main.getByLabel('Filter VMs').fill('vm-499')
  await row('vm-499', 'Can be recovered')
  await main.getByLabel('Filter VMs').fill('')
  await press('Recover 500 VMs')
  await submit('Recover')
  assert.equal(sent.size, 500)
  await page.unrouteAll()
}

async function nas() {
  await main.getByRole('heading', { name: 'Pool nas is unavailable' }).waitFor()
  await look('confirm')
  await press('Force stop 2 VMs…')
  await submit('Force stop')
  await button(main, 'Recover 2 VMs').waitFor()
  await manyVMs()
  await press('Recover 2 VMs')
  await dialog.getByLabel('Target pool').selectOption('spare')
  await look('plan')
  await submit('Recover')
  await press('Start 2 VMs')
  await submit('Start')
  for (const vm of ['db', 'mail']) await row(vm, 'Recovered, running')
  assert.equal((await read('/v1/volumes/db-root')).pool, 'spare')
  await look('remove')
  await press('Delete 2 volumes…')
  await submit('Delete', '2')
  await press('Remove pool…')
  await submit('Delete', 'nas')
  await main.getByRole('heading', { name: 'Pool nas was removed' }).waitFor()
  await main.getByRole('link', { name: 'Add pool' }).click()
  await page.waitForURL('**/new/pool')
}

async function ransomware() {
  const run = async (verb) => {
    await press(verb)
    await submit(verb)
  }
  await main.getByRole('link', { name: 'Recover from ransomware' }).click()
  await press('Continue with files')
  await look('contain')
  await run('Hold all copies')
  await run('Force stop')
  await main.getByLabel('Backup', { exact: true }).selectOption('clean')
  await run('Start a test VM')
  await main.getByRole('status').getByText('Running').waitFor()
  assert.equal((await read('/v1/vms/files-test')).nics, undefined)
  await look('test')
  await press('Delete test VM')
  await submit('Delete', 'files-test')
  await press('Use this backup')
  await run('Unprotect')
  await main.getByLabel('Type files to confirm').fill('files')
  await press('Replace disks')
  await main.getByRole('status').getByText('Running').waitFor()
  assert.equal((await read('/v1/volumes/files-root')).forks.at(-1).source, 'backup/clean')

  await go(page, '/vms/default/files')
  await main.getByText('Locked, held or kept').waitFor()
  const clean = main.locator('li', { hasText: 'Backup clean' })
  await clean.getByText('Held for an incident').waitFor()
  await clean.getByText('The current disks descend from this copy.').waitFor()
  await main.getByRole('button', { name: /^Backup .*Discarded/ }).first().waitFor()
  await look('timeline')
  await go(page, '/')
  const card = main.getByRole('region', { name: /held for an incident/ })
  await card.waitFor()
  await look('held')
  await card.getByRole('link', { name: 'Recover from ransomware' }).click()
  await run('Back up now')
  await run('Release hold')
  await main.getByText(/files is restored/).waitFor()
}

async function pinned() {
  await row('db', 'Cannot start, because it is pinned to this node')
  await look('pinned')
  await press('Unpin and start')
  await submit('Unpin and start')
  await row('db', 'Disks intact, running')
}

try {
  await { node, nas, ransomware, pinned }[process.env.PANEL_OUTAGE]()
} catch (cause) {
  faults.deaf = false
  faults.add(page.url(), cause.stack)
  await page.screenshot({ path: join(shots, 'failed.png') })
}
await browser.close()
const all = watchers.flatMap((watcher) => [...watcher.all])
for (const [what, where] of all) console.log(`FAULT ${where}: ${what}`)
process.exitCode = all.length ? 1 : 0
