// Uses hosts that the image has installed, through the panel alone: node installer.mjs, with the settings of installer_test.go.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { laptop } from './faults.mjs'
import { button, confirm, go, launch, open, shots } from './parts.mjs'

const { PANEL_STEP, PANEL_PASSWORD, PANEL_FILES, PANEL_IMAGE } = process.env
const browser = await launch()
const page = await open(browser, { viewport: laptop })
const main = page.locator('main')
const dialog = page.getByRole('dialog')
const field = (label) => main.getByLabel(label, { exact: true })
const click = (name) => button(main, name).and(page.locator(':not([aria-disabled])')).click()
const look = (name) => page.screenshot({ path: join(shots, `${name}.png`), fullPage: true })
const at = (name) => main.locator('.step > h2').getByText(name, { exact: true }).waitFor()

async function submit(verb) {
  await main.getByText('Planned changes').waitFor()
  await look(verb)
  await click(verb)
}

async function signIn() {
  await page.goto('/')
  await page.getByLabel('Username').fill('admin')
  await page.getByLabel('Password').fill(PANEL_PASSWORD)
  await button(page, 'Sign in').click()
  await page.locator('#page h1').waitFor()
}

async function createToken() {
  await go(page, '/nodes')
  await click('Add node')
  await dialog.getByLabel('Valid for').selectOption({ label: '4 hours' })
  await button(dialog, 'Create token').click()
  const command = await dialog.getByText(/^debvisor join \S+@\S+$/).textContent()
  writeFileSync(join(PANEL_FILES, 'token'), command.split(' ').at(-1), { mode: 0o600 })
}

async function createPool() {
  await go(page, '/new/pool')
  await main.getByRole('link', { name: 'Create a pool from blank disks' }).click()
  await button(main.locator('section', { has: page.getByRole('heading', { name: 'host1' }) }), 'Create pool').click()
  await dialog.getByLabel('Name').fill('fast')
  await dialog.getByLabel('P1').check()
  await dialog.getByLabel('P2').check()
  await dialog.getByText('form a mirror').waitFor()
  await look('pool')
  await confirm(page, 'Create pool')
  await main.getByRole('row', { name: 'P2' }).getByRole('cell', { name: 'fast', exact: true }).waitFor()
  await look('disks')
}

async function createVM() {
  await go(page, '/images/upload')
  await field('File').setInputFiles(PANEL_IMAGE)
  await submit('Upload')
  await page.waitForURL('**/images/default/tiny')
  await go(page, '/vms/new')
  await field('Name').fill('ledger')
  await field('Image').selectOption('tiny')
  await field('Pool').selectOption('fast')
  await field('CPUs').fill('1')
  await field('Memory').fill('128 MiB')
  await field('Disk size').fill('256 MiB')
  await submit('Create')
  await page.waitForURL('**/vms/default/ledger**')
  await main.locator('header').getByText('Running', { exact: true }).waitFor()
  await look('vm')
}

async function backUp() {
  await go(page, '/backups')
  await main.getByRole('link', { name: 'Set up backups', exact: true }).first().click()
  const [download] = await Promise.all([page.waitForEvent('download'), click('Download recovery key')])
  const key = join(PANEL_FILES, 'recovery.key')
  await download.saveAs(key)
  await field('Saved key file').setInputFiles(key)
  await field('Store type').selectOption('directory')
  await field('Location').fill('/srv/backups')
  await field('Node').selectOption('host2')
  await submit('Create store')
  await at('Policy')
  await submit('Create policy')
  await click('Back up now')
  await at('Done')
  await go(page, '/')
  await main.getByText('ledger').first().waitFor()
  await look('overview')
}

try {
  for (const step of [signIn, ...{ token: [createToken], protect: [createPool, createVM, backUp] }[PANEL_STEP]]) {
    await step()
    console.log(`${Math.round(process.uptime())} s: ${step.name}`)
  }
} catch (cause) {
  console.log(cause.stack)
  await look('failed')
  process.exitCode = 1
}
await browser.close()
