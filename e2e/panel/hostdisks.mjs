// Blank disks become a pool on two nodes: node hostdisks.mjs, with the settings that hostdisks_test.go gives it.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { inspect as inspectPage, laptop, watch } from './faults.mjs'
import { button, go, launch, open, require, shots, signInWithKey } from './parts.mjs'

const browser = await launch()
const page = await open(browser, { viewport: laptop })
await signInWithKey(page)
await page.evaluate(readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8'))
const faults = watch(page)

const main = page.locator('main')
const dialog = page.getByRole('dialog')
const inspect = (name) => inspectPage(page, faults, join(shots, name))
const card = (node) => main.locator('section', { has: page.getByRole('heading', { name: node }) })
const use = (serial, text) => main.getByRole('row', { name: serial }).getByRole('cell', { name: text, exact: true }).waitFor()

async function createMirror() {
  await go(page, '/new/pool')
  await inspect('form')
  await main.getByRole('link', { name: 'Create a pool from blank disks' }).click()
  await button(card('node1'), 'Create pool').click()
  await dialog.getByText('form a mirror').waitFor()
  await inspect('create')
  await button(dialog, 'Create pool').click()
  await use('SIM-NODE1-C', 'vms')
}

async function addNode() {
  await button(card('node2'), 'Add to pool').click()
  await dialog.getByLabel('SIM-NODE2-C').uncheck()
  await dialog.getByText('no mirror').waitFor()
  await inspect('add')
  await button(dialog, 'Add to pool').click()
  await use('SIM-NODE2-B', 'vms')
  await inspect('disks')
}

async function wipe() {
  await go(page, '/nodes/node2/devices')
  await button(card('Disks'), 'Wipe sdd').click()
  await dialog.getByText('contains ext4').waitFor()
  await dialog.getByRole('textbox').fill('SIM-NODE2-D')
  await inspect('wipe')
  await button(dialog, 'Wipe').click()
  await use('SIM-NODE2-D', 'Blank')
  await inspect('node')
}

try {
  await createMirror()
  await addNode()
  await wipe()
} catch (cause) {
  faults.add(page.url(), cause.stack)
  await page.screenshot({ path: join(shots, 'failed.png') })
}
await browser.close()
for (const [what, where] of faults.all) console.log(`FAULT ${where}: ${what}`)
process.exitCode = faults.all.size ? 1 : 0
