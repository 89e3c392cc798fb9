// Templates, snapshots, disks, NICs and webhooks, each from its own page. objectwork_test.go gives it its settings.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { inspect, laptop, watch } from './faults.mjs'
import { ask, button, confirm, go, launch, open, require, shots, signInWithKey, until } from './parts.mjs'

const browser = await launch()
const page = await open(browser, { viewport: laptop })
await page.addInitScript(readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8'))
const faults = watch(page)
const main = page.locator('main')
const dialog = page.getByRole('dialog')
const field = (label, within = main) => within.getByLabel(label, { exact: true })
const click = (name) => button(main, name).and(page.locator(':not([aria-disabled])')).first().click()
const read = async (path) => (await ask(page, 'GET', path)).json()
const look = (name) => inspect(page, faults, join(shots, name))
const planned = () => page.getByText('Planned changes').waitFor()

async function submit(verb) {
  await confirm(page, verb)
  await dialog.waitFor({ state: 'detached' })
}

/** refused runs steps in which the server is expected to refuse a plan. */
async function refused(steps) {
  faults.deaf = true
  await steps()
  await faults.settled()
  faults.deaf = false
}

const snapshots = async () => (await read('/v1/vms/web/snapshots')).items

async function makeTemplate() {
  await go(page, '/images')
  await click('Create from VM')
  await field('VM', dialog).selectOption('web')
  assert.equal(await field('Image name', dialog).inputValue(), 'web-image')
  await field('Image name', dialog).fill('mine')
  await field('VM', dialog).selectOption('cache')
  assert.equal(await field('Image name', dialog).inputValue(), 'mine')
  await submit('Cancel')

  await go(page, '/vms/default/web')
  await click('More')
  await page.getByText('Make template').click()
  await look('template')
  await submit('Make template')
  await page.locator('.toast', { hasText: 'Image created' }).waitFor()
  assert.ok((await read('/v1/images/web-image')).sha256)
  await until('the temporary snapshot is deleted', async () => !(await snapshots()).length)
}

async function describeSnapshot() {
  await go(page, '/vms/default/web/snapshots')
  await click('Take snapshot')
  await field('Description', dialog).fill('Before the upgrade to PostgreSQL 18')
  await submit('Take snapshot')
  await main.getByText('Before the upgrade to PostgreSQL 18').waitFor()
  await look('snapshots')
}

async function moveDisk() {
  await go(page, '/vms/default/web/disks')
  await look('disks')
  await click('Add drive')
  await dialog.getByText('Not listed: web-image').waitFor()
  await look('iso')
  await submit('Cancel')
  await refused(async () => {
    await click('Move root')
    await dialog.getByLabel('Delete its snapshots').check()
  })
  await look('move')
  await submit('Move')
  assert.equal((await read('/v1/volumes/web-root')).pool, 'nas')
  await go(page, '/storage/volumes')
  await main.getByRole('row', { name: /web-root.*Shared storage/ }).waitFor()
  await main.getByRole('row', { name: /cache-root.*node1/ }).waitFor()
  await look('volumes')
}

async function changeNetwork() {
  await go(page, '/vms/default/cache/networks')
  await click('Edit private')
  const addresses = field('IP addresses', dialog)
  const former = await addresses.inputValue()
  await field('Network', dialog).selectOption('office')
  assert.equal(await addresses.inputValue(), '')
  await addresses.fill(former)
  await dialog.getByText(`keeps address ${former}`).first().waitFor()
  await addresses.fill('')
  await submit('Save')
  const [nic] = (await read('/v1/vms/cache')).nics
  assert.deepEqual([nic.network, nic.addresses], ['office', undefined])
}

async function ignorePendingMemory() {
  await ask(page, 'PATCH', '/v1/vms/web', { memory_bytes: 4 * 2 ** 30 }, { 'Content-Type': 'application/merge-patch+json' })
  await page.goto('/vms')
  await main.getByRole('row', { name: /web.*of 128\sMiB/ }).waitFor()
}

async function pasteWebhook() {
  const paths = []
  const webhook = createServer((request, response) => {
    paths.push(request.url)
    response.end()
  })
  await once(webhook.listen(0, '127.0.0.1').unref(), 'listening')
  await go(page, '/setup/alerts')
  await field('Send alerts by').selectOption('slack')
  await field('Name').fill('chat')
  await field('URL').fill('services/canary')
  await field('URL').and(page.locator('[aria-invalid=true]')).waitFor()
  await field('URL').fill(`http://127.0.0.1:${webhook.address().port}/services/canary`)
  await planned()
  assert.doesNotMatch(await main.textContent(), /canary/)
  await look('webhook')
  await click('Create receiver')
  await click('Send a test message')
  await click('The message arrived')
  assert.deepEqual(paths, ['/services/canary'])
  const receiver = await read('/v1/receivers/chat')
  assert.equal(receiver.url, undefined)
  assert.deepEqual((await read('/v1/secrets')).items.map(({ name }) => name), [receiver.url_secret])
}

try {
  await signInWithKey(page)
  await makeTemplate()
  await describeSnapshot()
  await moveDisk()
  await changeNetwork()
  await ignorePendingMemory()
  await pasteWebhook()
  assert.deepEqual([...faults.all], [])
} catch (cause) {
  await page.screenshot({ path: join(shots, 'failed.png'), fullPage: true })
  throw cause
} finally {
  await browser.close()
}
