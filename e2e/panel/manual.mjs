// The screenshots of the manual: node manual.mjs, with the settings that manual_test.go gives it.
import { join } from 'node:path'
import { laptop, watch } from './faults.mjs'
import { button, go, launch, open, shots, signInWithKey } from './parts.mjs'

const browser = await launch()
const page = await open(browser, { viewport: laptop, colorScheme: 'light', locale: 'en-US', timezoneId: 'UTC' })
await signInWithKey(page)
const faults = watch(page)
const main = page.locator('main')
const dialog = page.getByRole('dialog')

async function visit(path, height = laptop.height) {
  await page.setViewportSize({ ...laptop, height })
  await go(page, path)
  await faults.settled()
}

async function save(name, part = page) {
  await page.mouse.move(0, 0)
  await faults.settled()
  await part.screenshot({ path: join(shots, `${name}.png`) })
}

/** saveDialog opens a dialog, and waits for the plan that enables its button. */
async function saveDialog(name, verb) {
  await button(main, verb).click()
  await button(dialog, verb).click({ trial: true })
  await save(name, dialog)
  await page.keyboard.press('Escape')
}

async function dailyWork() {
  await visit('/vms/new')
  await main.getByLabel('Name', { exact: true }).fill('web')
  await main.getByLabel('Image', { exact: true }).selectOption('debian-13')
  await main.getByLabel('SSH public keys').fill('ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHUbDYjIGRgLlHDyaGdoAZpaLZmHyXkZi6XWmVgxGJEZ')
  await main.getByText('Cloud images have no password').first().waitFor({ state: 'hidden' })
  await main.getByText('Show as a configuration file').waitFor()
  await main.locator('h1').scrollIntoViewIfNeeded()
  await save('new-vm')
  await visit('/vms/default/db-1')
  await save('vm')
  await saveDialog('migrate', 'Migrate')
  await visit('/nodes/node3')
  await saveDialog('drain', 'Drain')
  for (const [name, path, height] of [
    ['snapshots', '/vms/default/mail/snapshots', 520],
    ['copies', '/vms/default/mail/copies', 520],
    ['backups', '/backups', 520],
    ['alert-setup', '/setup/alerts'],
    ['overview', '/'],
  ]) {
    await visit(path, height)
    await save(name)
  }
}

async function outage() {
  await main.getByText('Confirm node is powered off').first().waitFor()
  await save('node-down')
}

try {
  await (process.env.PANEL_STATE === 'failing' ? outage() : dailyWork())
} finally {
  await browser.close()
}
