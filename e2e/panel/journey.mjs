// Runs the guided flows: node journey.mjs, with the settings that journey_test.go gives it.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { dirname, join } from 'node:path'
import { json } from 'node:stream/consumers'
import { watch } from './faults.mjs'
import { ask, button, confirm, go, launch, open, require, shots, signInWithKey, until, web } from './parts.mjs'

const files = process.env.PANEL_FILES
const axe = readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8')
const wide = { width: 1440, height: 900 }
const diskContent = randomBytes(4 << 20)

const browser = await launch()
const page = await open(browser, { viewport: wide, timezoneId: 'Asia/Tokyo' })
const faults = watch(page)
const main = page.locator('main')
const field = (label) => main.getByLabel(label, { exact: true })
const click = (name) => button(main, name).and(page.locator(':not([aria-disabled])')).click()
const follow = (name) => main.getByRole('link', { name, exact: true }).first().click()
const read = async (path) => (await ask(page, 'GET', path)).json()
const list = async (plural) => (await read(`/v1/${plural}`)).items ?? []
const at = (name) => main.locator('.step > h2').getByText(name, { exact: true }).waitFor()
page.on('dialog', (warning) => warning.accept())

function write(name, content) {
  const path = join(files, name)
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, content)
  return path
}

/** inspect checks the page for accessibility and overflow, narrow and dark as well as wide and light. */
async function inspect(name) {
  if (await page.evaluate(() => !window.axe)) await page.evaluate(axe)
  for (const [colorScheme, size] of [['dark', { width: 390, height: 844 }], ['light', wide]]) {
    await page.setViewportSize(size)
    await page.emulateMedia({ colorScheme })
    await page.locator(`html[data-theme=${colorScheme}]`).waitFor()
    await faults.painted()
    const runOnly = ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa']
    const { violations } = await page.evaluate((runOnly) => window.axe.run('main', { runOnly, resultTypes: ['violations'] }), runOnly)
    for (const { id, nodes } of violations) faults.all.set(`${id}: ${nodes[0].html} ${nodes[0].failureSummary}`, name)
    if (await page.evaluate(() => document.documentElement.scrollWidth > innerWidth)) faults.all.set(`${name} is too wide`, colorScheme)
    await page.screenshot({ path: join(shots, `${name}.${colorScheme}.png`), fullPage: true })
  }
}

/** expectingErrors runs steps in which the API refuses a request on purpose. */
async function expectingErrors(steps) {
  faults.deaf = true
  await steps()
  faults.deaf = false
}

async function submit(verb, screenshot) {
  await main.getByText('Planned changes').waitFor()
  if (screenshot) await inspect(screenshot)
  await click(verb)
}

async function search(word, result) {
  await page.keyboard.press('Control+k')
  await page.getByRole('dialog').getByRole('combobox').fill(word)
  await page.getByRole('option', { name: result }).first().click()
}

async function download(control, folder, name) {
  const [file] = await Promise.all([page.waitForEvent('download'), control.click()])
  const path = join(files, folder, name ?? file.suggestedFilename())
  await file.saveAs(path)
  return path
}

async function createVM() {
  await search('new vm', 'New VM')
  await field('Source').getByRole('radio').last().check() // a blank disk: a catalog image would be downloaded from its publisher
  await field('Memory').fill('128 MiB')
  await field('Disk size').fill('16 MiB')
  await field('Name').fill('ledger')
  await submit('Create')
  await page.waitForURL('**/vms/default/ledger**')
}

async function setUpBackups() {
  await page.locator('nav a[href="/backups"]').click()
  await follow('Set up backups')
  const stale = await download(button(main, 'Download recovery key'), '', 'stale.key')
  await page.reload()
  const key = await download(button(main, 'Download recovery key'), '', 'recovery.key')
  await field('Saved key file').setInputFiles(stale)
  await main.getByText('does not contain the new key').waitFor()
  await inspect('backups-key')
  await field('Saved key file').setInputFiles(key)
  await at('Store')
  assert.doesNotMatch(await page.evaluate(() => JSON.stringify([sessionStorage, localStorage])), /AGE-SECRET/)

  await page.reload()
  await field('Store type').selectOption('s3')
  await field('Location').waitFor()
  await inspect('backups-s3')
  await field('Store type').selectOption('directory')
  await field('Location').fill(join(key, 'below-a-file'))
  await submit('Create store', 'backups-store')
  await button(main, 'Change settings').waitFor()
  await inspect('backups-store-failed')
  await click('Change settings')
  await field('Location').fill(join(files, 'store'))
  await submit('Create store')
  await at('Policy')
  await page.reload()
  await submit('Create policy', 'backups-policy')
  await click('Back up now')
  await at('Done')
  assert.deepEqual((await list('backups')).map(({ vm, state, policy }) => [vm, state, policy]), [['ledger', 'ready', 'daily']])
  await inspect('backups-done')
}

async function setUpAlerts() {
  const messages = []
  const webhook = createServer(async (request, response) => {
    const message = await json(request)
    if (request.url === '/hook') messages.push(message)
    else response.statusCode = 404
    response.end()
  })
  await once(webhook.listen(0, '127.0.0.1').unref(), 'listening')
  const origin = `http://127.0.0.1:${webhook.address().port}`

  await search('email', 'Set up alerts')
  await field('URL').waitFor()
  await inspect('alerts-email')
  await field('Send alerts by').selectOption('webhook')
  await field('URL').fill(`${origin}/typo`)
  await field('Name').fill('ops')
  await submit('Create receiver')
  await expectingErrors(async () => {
    await click('Send a test message')
    await main.locator('.problem').waitFor()
    assert.equal(await button(main, 'The message arrived').count(), 0)
    await inspect('alerts-test-failed')
  })
  await click('Change settings')
  await field('URL').fill(`${origin}/hook`)
  await submit('Save')
  await click('Send a test message')
  await click('The message arrived')
  assert.equal(messages.length, 1)
  await page.reload()
  await submit('Save route', 'alerts-route')
  await at('Done')
  assert.deepEqual((await read('/v1/alert_routes/ops')).to, ['ops'])
  await inspect('alerts-done')
  await follow('Show routing')
  await button(main, 'Delete ops').first().waitFor()
  await inspect('alerts-routing')
}

async function restoreInPlace() {
  const [backup] = await list('backups')
  const [replaced] = await list('volumes')
  await expectingErrors(async () => {
    await search(backup.name, backup.name)
    await follow('Restore in place')
    await at('Backup')
    await inspect('restore-backup')
    await click('Continue')
    await button(main, 'Shut down ledger').waitFor()
    await inspect('restore-running')
    await click('Shut down ledger')
    await confirm(page, 'Shut down')
    await page.getByRole('dialog').waitFor({ state: 'detached' })
    await field('Type ledger to confirm').fill('ledger')
    const refusal = { status: 503, json: { code: 'unavailable', message: 'the store is full' } }
    await page.route('**/v1/vms/ledger/backup?*', (request) => request.fulfill(refusal), { times: 1 })
    await submit('Replace disks', 'restore-review')
    await main.getByText('Nothing was restored').waitFor()
    assert.equal((await read(`/v1/volumes/${replaced.name}`)).id, replaced.id)
    await click('Replace disks')
    await at('Done')
  })
  const volume = await read(`/v1/volumes/${replaced.name}`)
  assert.notEqual(volume.id, replaced.id)
  assert.ok(volume.restored_from)
  assert.equal((await list('replicas')).find(({ of_id }) => of_id === volume.id).state, 'ready')
  assert.equal((await list('backups')).find(({ safety }) => safety).state, 'ready')
  assert.equal((await list('instances'))[0].state, 'running')
  await page.reload()
  await at('Done')
  await inspect('restore-done')
}

async function silence() {
  await go(page, '/alerts/rules')
  await button(main, 'Override node-down').waitFor()
  await inspect('alerts-rules')
  await follow('New silence')
  await expectingErrors(async () => {
    await click('Add to Alert labels')
    await field('Alert labels: key 1').fill('vm')
    await field('Alert labels: value 1').fill('ledger')
    await field('End').fill(new Date(Date.now() + 86_400_000).toISOString().slice(0, 16))
    await field('Name').fill('maintenance')
    await submit('Create', 'silence')
  })
  await page.waitForURL('**/maintenance')
  assert.deepEqual((await read('/v1/silences/maintenance')).match, { vm: 'ledger' })
}

async function scheduleJob() {
  await go(page, '/jobs')
  await follow('Schedule a job')
  await expectingErrors(async () => {
    await field('Repeat').selectOption('cron')
    await field('Cron expression').fill('61 * * * *')
    await main.locator('[aria-invalid=true]').waitFor()
  })
  await field('Repeat').selectOption('weekly')
  await field('Time').fill('03:30')
  const first = new Date(await main.locator('time').first().getAttribute('datetime'))
  assert.deepEqual([first.getUTCDay(), first.getUTCHours(), first.getUTCMinutes()], [6, 18, 30]) // Sunday in Tokyo
  await inspect('job-schedule')
  await click('Continue')
  await page.reload()
  await field('Action').selectOption('restart')
  await field('ledger').check()
  await field('Name').fill('weekly')
  await submit('Create job', 'job-work')
  await at('Done')
  const job = await read('/v1/jobs/weekly')
  assert.deepEqual([job.cron, job.time_zone, job.action.verb], ['30 3 * * Sun', 'Asia/Tokyo', 'restart'])
  assert.deepEqual(job.action.vm_names, ['ledger'])
  await main.locator('time').first().waitFor()
  await inspect('job-done')
}

/** uploadAppliance offers an OVA as an image: under another extension the node refuses it, and under its own it is imported. */
async function uploadAppliance() {
  const samples = join(web, '../../../internal/service/vmimport/lib/vmsource/testdata')
  const ova = execFileSync('tar', ['--format=ustar', '-cf', '-', '-C', samples, 'appliances.ovf'])
  await go(page, '/images/upload')
  await field('File').setInputFiles(write('appliance.img', ova))
  await field('Name').fill('appliance')
  await expectingErrors(async () => {
    await submit('Upload')
    await main.locator('.problem').waitFor()
  })
  assert.equal(await page.locator('.toast', { hasText: 'appliance' }).count(), 0)
  assert.ok((await list('images')).every(({ name }) => name !== 'appliance'))
  await inspect('upload-refused')

  await field('File').setInputFiles(write('appliance.ova', ova))
  await inspect('upload-ova')
  await click('Import VM')
  await field('VM in the package').selectOption('web')
  await field('Deployment option').selectOption('large')
  await field('admin').fill('canary password')
  await main.getByText('Creates the stopped VM web').waitFor()
  await inspect('import-appliance')
  assert.doesNotMatch(await main.innerText(), /canary/)
  await click('Import')
  await at('Done')
  const vm = await read('/v1/vms/web')
  assert.equal(vm.memory_bytes, 2 ** 31)
  assert.ok(vm.ovf_properties.find(({ key }) => key === 'admin').value_secret)
  await follow('Open VM')
  await main.getByRole('heading', { name: 'web', exact: true }).waitFor()
}

/** stallNextTransfer holds back the reads of one import, once its volumes exist. It takes effect with the next page load. */
async function stallNextTransfer() {
  let stalled
  await page.routeWebSocket(/import\/vm.*plan=false/, (socket) => {
    socket.connectToServer().onMessage((message) => {
      if (stalled !== socket) socket.send(message)
      if (JSON.parse(message).progress) stalled ??= socket
    })
  })
}

async function importFolder() {
  write('pve/vm-100-disk-0', diskContent)
  const conf = 'name: old\nmemory: 128\nvirtio0: local-lvm:vm-100-disk-0\nhostpci0: 01:00\nnet0: virtio,bridge=vmbr0,tag=20\n'
  const folder = dirname(write('pve/100.conf', conf))
  await ask(page, 'POST', '/v1/networks', { name: 'lan', driver: 'isolated' })
  for (const word of ['import', 'vmware', 'proxmox']) await search(word, 'Import VM')
  await stallNextTransfer()
  await page.reload()
  await at('Source')
  await inspect('import-source')
  await field('Folder').setInputFiles(folder)
  await main.locator('.problem').waitFor()
  await inspect('import-unmapped')
  await field('Network for vmbr0.20').selectOption('lan')
  await field('Pool').selectOption('local')
  await field('Name').fill('shop')
  await field('Dropped').getByText('hostpci0').waitFor()
  await inspect('import-review')
  await click('Import')
  await main.getByText('of 4 MiB').waitFor()
  await inspect('import-transfer')
  await click('Pause')
  await button(main, 'Resume import').waitFor()

  await page.reload()
  await main.getByText('Incomplete imports').waitFor()
  await inspect('import-incomplete')
  await field('Folder').setInputFiles(folder)
  await click('Resume import')
  await at('Done')
  assert.equal((await read('/v1/vms/shop')).nics[0].network, 'lan')
  assert.ok((await list('volumes')).every((volume) => !volume.import))
  await inspect('import-done')
}

/** exportAndImport exports a running VM with an ISO, and imports it once that ISO is gone. */
async function exportAndImport() {
  const edit = async (fields) => {
    const vm = await read('/v1/vms/shop')
    await ask(page, 'PUT', '/v1/vms/shop', { ...vm, ...fields }, { 'If-Match': `"${vm.modified}"` })
    const state = fields.power === 'on' ? 'running' : 'stopped'
    await until(`shop is ${state}`, async () => (await read(`/v1/instances/${vm.id}`)).state === state)
  }
  await go(page, '/images/upload')
  await field('File').setInputFiles(write('tools.iso', Buffer.alloc(1 << 20, 1)))
  await field('Name').fill('tools')
  await submit('Upload')
  await page.waitForURL('**/images/default/tools')
  await edit({ power: 'on', cdroms: [{ name: 'cd', image: 'tools' }] })

  await go(page, '/vms/default/shop')
  await main.getByRole('button', { name: /^More/ }).click()
  await button(page, 'Export VM').click()
  await at('Copy disks')
  await inspect('export-copy')
  await click('Copy disks')
  await at('Download')
  await page.reload()
  await at('Download')
  await inspect('export-download')
  for (const control of await field('Files').locator('a, button').all()) await download(control, 'export')
  await click('Downloads are complete')
  await at('Done')
  await inspect('export-done')
  assert.ok((await list('images')).every(({ name }) => !name.startsWith('export-')))
  assert.deepEqual(await list('snapshots'), [])
  const folder = join(files, 'export')
  const disk = readFileSync(join(folder, readdirSync(folder).find((name) => name.startsWith('export-'))))
  assert.ok(disk.includes(diskContent.subarray(-4096)), 'the exported disk has the imported data')

  await edit({ power: 'off', cdroms: [] })
  await ask(page, 'DELETE', '/v1/images/tools', undefined, { 'If-Match': '*' })
  await go(page, '/import')
  await field('Folder').setInputFiles(folder)
  await field('Name').fill('shop-copy')
  await field('MAC addresses').selectOption('new')
  await click('Upload images')
  await click('Import')
  await at('Done')
  assert.equal((await read('/v1/vms/shop-copy')).cdroms[0].image, 'tools')
}

/** discardExport exports a stopped VM, and removes the copies from a tab that did not create them. */
async function discardExport() {
  await search('export shop-copy', 'Export VM shop-copy')
  await click('Copy disks')
  await at('Download')
  await page.evaluate(() => sessionStorage.clear())
  await page.reload()
  await click('Discard export')
  await until('the copies are deleted', async () => (await list('images')).every(({ name }) => !name.startsWith('export-')))
}

async function createRecoveryPlan() {
  await go(page, '/recovery')
  await follow('Create a recovery plan')
  await at('Target region')
  await inspect('recovery-region')
  await click('Continue with standby')
  await field('shop').check() // the standby lacks its network
  await field('Name').fill('office')
  await main.locator('.state.bad').waitFor()
  await inspect('recovery-refused')
  await field('ledger').check()
  await field('shop').uncheck()
  await main.getByText('Region standby can run this VM').waitFor()
  await submit('Create plan', 'recovery-plan')
  await at('Done')
  assert.equal((await read('/v1/replications/office')).targets[0].point.vms, 1)
  await inspect('recovery-done')
}

const steps = [
  createVM, setUpBackups, setUpAlerts, restoreInPlace, silence, scheduleJob, uploadAppliance, importFolder, exportAndImport,
  discardExport, createRecoveryPlan,
]
try {
  await expectingErrors(() => signInWithKey(page))
  for (const step of steps) {
    await step()
    console.log(`ok ${step.name}`)
  }
} catch (cause) {
  faults.all.set(cause.stack, page.url())
  await page.screenshot({ path: join(shots, 'failed.png'), fullPage: true })
}
await browser.close()
for (const [what, where] of faults.all) console.log(`FAULT ${where}: ${what}`)
process.exit(faults.all.size ? 1 : 0)
