// Counts what pages download: node load.mjs, with the settings that load_test.go gives it.
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { laptop } from './faults.mjs'
import { ask, go, launch, open, shots, signInWithKey, until } from './parts.mjs'

const browser = await launch()
const page = await open(browser, { viewport: laptop })
const main = page.locator('main')
const responses = []
page.on('response', (response) => responses.push(response))

const to = (path) => responses.filter((response) => new URL(response.url()).pathname === path)
const rowsOf = async (path) => (await Promise.all(to(path).map((response) => response.json()))).flatMap(({ items }) => items)
const backupTasks = async () => (await rowsOf('/v1/tasks')).filter(({ verb }) => verb === 'vm.backup').map(({ object }) => object)

async function shows(name, text) {
  await main.getByText(text).first().waitFor()
  await page.screenshot({ path: join(shots, `${name}.png`), fullPage: true })
}

async function countOverview() {
  await signInWithKey(page)
  await until('the overview has loaded', () => to('/v1/tasks').length && to('/v1/backup_status').length)
  await shows('overview', /requested “Back up VM”/)
  assert.equal(to('/v1/backups').length, 0)
  assert.deepEqual(await backupTasks(), [])
  assert.equal(to('/v1/audit').length, 1)
  assert.ok((await rowsOf('/v1/audit')).length <= 8)
  console.log(responses.map((response) => response.url()).filter((url) => url.includes('/v1/')).join('\n'))
}

/** countBurst holds back the answer to the first request, so that every change arrives while that runs. */
async function countBurst() {
  const held = []
  await page.route('**/v1/backup_status*', (route) => held.push(route))
  for (let i = 1; i <= 20; i++) {
    await ask(page, 'PUT', `/v1/vms/new${i}`, { cpus: 1, memory_bytes: 1 << 27, power: 'off' })
    await until('the status is requested', () => held.length)
  }
  await main.getByText('new20').first().waitFor()
  assert.equal(held.length, 1)
  await held[0].continue()
  await until('the later changes are requested', () => held.length === 2)
  await page.unrouteAll()
}

async function countVM() {
  await go(page, '/vms/default/web')
  await until('its tasks have loaded', async () => (await backupTasks()).length)
  await shows('vm', 'Back up VM')
  await go(page, '/vms/default/web/copies')
  await shows('copies', 'web-nightly')
  await go(page, '/vms/default/web/backups')
  await until('the backups have loaded', () => to('/v1/backup_newest').length)
  await shows('backups', 'web-nightly')
  assert.deepEqual((await rowsOf('/v1/backups')).map(({ name }) => name), ['web-nightly'])
  assert.deepEqual(await backupTasks(), ['default/web'])
}

try {
  await countOverview()
  await countBurst()
  await countVM()
} catch (cause) {
  console.log(`FAULT ${page.url()}: ${cause.stack}`)
  await page.screenshot({ path: join(shots, 'failed.png') })
  process.exitCode = 1
}
await browser.close()
