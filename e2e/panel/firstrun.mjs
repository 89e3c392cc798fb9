// Follows the setup checklist of an empty cluster, and then loses the backup store: node firstrun.mjs, as firstrun_test.go runs it.
import assert from 'node:assert/strict'
import { readFileSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { inspect as inspectPage, laptop, watch } from './faults.mjs'
import { ask, button, confirm, go, launch, open, require, shots, signInWithKey, until } from './parts.mjs'

const files = process.env.PANEL_FILES
const axe = readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8')
const browser = await launch()
const page = await open(browser, { viewport: laptop })
await signInWithKey(page)
const faults = watch(page)

const main = page.locator('main')
const dialog = page.getByRole('dialog')
const field = (label) => main.getByLabel(label, { exact: true })
const link = (name) => main.getByRole('link', { name, exact: true })
const click = (name) => button(main, name).and(page.locator(':not([aria-disabled])')).click()
const read = async (path) => (await ask(page, 'GET', path)).json()

async function inspect(name) {
  if (await page.evaluate(() => !window.axe)) await page.evaluate(axe)
  await inspectPage(page, faults, join(shots, name))
}

async function createAccount() {
  await link('Create account').waitFor()
  await inspect('checklist')
  await link('Create account').click()
  await field('Name').fill('ada')
  await click('Create account')
  await field('Password').fill('a password of her own')
  await field('Repeat the password').fill('a password of her own')
  await inspect('account')
  await click('Set password and sign in')
  await link('Set up network').waitFor()
  assert.equal(await page.evaluate(async () => (await (await fetch('/v1/session')).json()).principal), 'user:ada')
  assert.equal(await link('Create account').count(), 0)
}

async function createNetwork() {
  await link('Set up network').click()
  await link('Use NAT').waitFor()
  await inspect('network')
  await link('Use NAT').click()
  await click('Create')
  await link('Set up storage').click()
  await link('Add NFS').waitFor()
  await inspect('storage')
}

async function createVM() {
  await go(page, '/')
  await link('Create VM').click()
  await field('Name').fill('web')
  await field('Image').selectOption('debian-13')
  await main.getByText('Up to 4 CPUs and 4 GiB').waitFor()
  await field('Image').selectOption('tiny')
  await main.getByLabel('Allow adding CPUs').check()
  await main.getByText('Up to 4 CPUs and 2 GiB').waitFor()
  await inspect('new-vm')
  await click('Create')
  await main.getByRole('heading', { name: 'web', level: 1 }).waitFor()
  const vm = await read('/v1/vms/web')
  assert.deepEqual([vm.nics[0].network, vm.cpus_max, vm.memory_growth], ['default', 4, 'hotplug'])
  await main.getByText('Running', { exact: true }).first().waitFor()
}

async function turnOnHA() {
  await go(page, '/')
  await main.getByText('no VM has high availability').waitFor()
  await click('Turn on HA')
  await dialog.getByLabel('Keep a standby copy').check()
  await confirm(page, 'Turn on HA')
  await main.getByText('1 by a standby').waitFor()
}

async function backUp() {
  const { owner } = await read(`/v1/instances/${(await read('/v1/vms/web')).id}`)
  await link('Set up backups').click()
  const saving = page.waitForEvent('download')
  await click('Download recovery key')
  await (await saving).saveAs(join(files, 'recovery.key'))
  await field('Saved key file').setInputFiles(join(files, 'recovery.key'))
  await field('Location').fill(join(files, 'store'))
  await field('Node').selectOption(owner)
  await main.getByText('which also has the disks of VMs').waitFor()
  await field('Node').selectOption(owner === 'node3' ? 'node2' : 'node3')
  await click('Create store')
  await click('Create policy')
  await click('Back up now')
  await link('Show backups').waitFor()
  await go(page, '/')
  await main.getByText('All protected').waitFor()
  await click('Skip “Alerts”')
  await page.getByRole('status').getByText('Healthy').first().waitFor()
  await inspect('protected')
}

async function cloneFromNewVM() {
  await go(page, '/vms/new')
  await field('Name').fill('twin')
  await click('Clone an existing VM')
  await inspect('clone')
  await button(dialog, 'Continue').click()
  assert.equal(await dialog.getByRole('textbox').inputValue(), 'twin')
  await button(dialog, 'Cancel').click()
  await until('the focus has returned to the page', () => page.evaluate(() => document.activeElement !== document.body))
}

async function loseStore() {
  renameSync(join(files, 'store'), join(files, 'gone'))
  await page.goto('/')
  const first = main.getByRole('listitem').filter({ hasText: 'Backup store is failing' })
  await first.getByText('is unavailable').waitFor()
  await first.getByText('Causes 2 other problems').waitFor()
  await main.getByText('1 unprotected').waitFor()
  assert.doesNotMatch(await main.innerText(), /Backup or its check failed|no current result/)
  await inspect('dead-store')
  await first.getByRole('link').click()
  await click('Start afresh…')
  await dialog.getByRole('textbox').waitFor()
  await inspect('reset-store')
}

try {
  for (const step of [createAccount, createNetwork, createVM, turnOnHA, backUp, cloneFromNewVM, loseStore]) await step()
} catch (cause) {
  faults.add(page.url(), cause.stack)
  await page.screenshot({ path: join(shots, 'failed.png') })
}
await browser.close()
for (const [what, where] of faults.all) console.log(`FAULT ${where}: ${what}`)
process.exitCode = faults.all.size ? 1 : 0
