// Does an administrator's daily VM work: node daily.mjs, with the settings that panel_test.go gives it.
// It never submits a catalog image, because the node would download it from its publisher.
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { watch } from './faults.mjs'
import { ask, button, confirm, go, launch, open, shots, signInWithKey, until } from './parts.mjs'

const browser = await launch()
const page = await open(browser, { viewport: { width: 1280, height: 800 } })
const faults = watch(page)
const dialog = page.getByRole('dialog')
const field = (label) => page.locator('main').getByLabel(label, { exact: true })
const section = (title) => page.locator('summary', { hasText: title }).click()
const row = (name) => page.locator(`main tr:has(a[href$="/${name}"])`)
const read = async (path) => (await ask(page, 'GET', path)).json()
const shot = (name) => page.screenshot({ path: join(shots, `${name}.png`) })
const small = { cpus: 1, memory_bytes: 64 << 20 }

/** submit sends a form once its plan is there. */
async function submit(verb, url) {
  await page.getByText('Planned changes').waitFor()
  await button(page, verb).click()
  await page.waitForURL(url)
}

/** change runs the dialog that a button opens. */
async function change(opens, verb, fill) {
  await button(page, opens).click()
  await fill?.()
  await confirm(page, verb)
  await dialog.waitFor({ state: 'detached' })
  await faults.settled()
}

/** upload adds a raw image with a boot sector. An ISO also has a volume descriptor. */
async function upload(name, { iso = false } = {}) {
  const bytes = Buffer.alloc(1 << 20, name)
  bytes.write('\x55\xaa', 510, 'latin1')
  if (iso) bytes.write('\x01CD001', 0x8000, 'latin1')
  const sha256 = createHash('sha256').update(bytes).digest('hex')
  await ask(page, 'POST', '/v1/images', { name, format: 'raw', sha256, size_bytes: bytes.length })
  await ask(page, 'PUT', `/v1/images/${name}/content`, bytes, { 'Content-Type': 'application/octet-stream' })
}

async function furnish() {
  await ask(page, 'POST', '/v1/tenants', { name: 'shop' })
  if (!(await read('/v1/networks')).items?.some(({ name }) => name === 'default')) {
    await ask(page, 'POST', '/v1/networks', { name: 'default', driver: 'isolated', labels: { default: 'true' } })
  }
  await upload('base')
  await upload('installer', { iso: true })
  await upload('drivers', { iso: true })
  await ask(page, 'POST', '/v1/images', { name: 'broken', format: 'qcow2', sha256: '0'.repeat(64), size_bytes: 1 << 20 })
  const disks = [{ name: 'root', image: 'base' }]
  const cloud_init = { users: [{ name: 'ada', password_hash: `$6$salt$${'a'.repeat(86)}` }] }
  await ask(page, 'POST', '/v1/vms', { name: 'web-1', ...small, labels: { env: 'prod' }, disks, nics: [{ network: 'default' }], cloud_init })
  await ask(page, 'POST', '/v1/vms?tenant=shop', { name: 'till', ...small, labels: { env: 'production' } })
}

async function navigate() {
  for (const group of ['Pages under Nodes', 'Security', 'Access control', 'Pages under Cluster']) {
    await button(page, group).click()
    await faults.settled()
    assert.equal(await page.locator('aside .pages').evaluate((menu) => menu.scrollHeight - menu.clientHeight), 0, `${group} overflows`)
  }
  await page.getByLabel('Group by').selectOption('tenant')
  await page.getByRole('treeitem', { name: 'till Running' }).waitFor()
  await page.getByRole('tree').press('End')
  await page.keyboard.press('Enter')
  await page.waitForURL('**/vms/shop/till')
  await shot('tree')
  for (let times = 0; times < 2; times++) await page.keyboard.press('ArrowLeft') // to the group, then collapse it
  await page.reload()
  await page.getByRole('treeitem', { name: /^shop 1\/1/, expanded: false }).waitFor()
  await button(page, 'Resource tree').click()
}

async function useList() {
  await go(page, '/vms')
  await row('till').getByRole('cell', { name: 'shop', exact: true }).waitFor()
  await row('web-1').getByRole('meter', { name: 'CPU' }).waitFor()
  await button(page, 'env=prod').click()
  await row('till').waitFor({ state: 'detached' })
  await button(page, 'Actions for web-1').click()
  await shot('row-actions')
  await change('Pause', 'Pause')
  await page.locator('.toast', { hasText: 'web-1: Paused.' }).waitFor()
  await row('web-1').getByText('Paused').waitFor()
  await change('Resume web-1', 'Resume')
  await row('web-1').getByText('Running').waitFor()
  await page.locator('.toast', { hasText: 'web-1: Paused.' }).waitFor({ state: 'detached' })
}

async function createWindows() {
  await go(page, '/vms/new')
  await until('the newest usable disk is preselected', async () => (await field('Image').inputValue()) === 'base')
  assert.equal(await field('Image').locator('option[value=installer]').count(), 0)
  await until('the default network is selected', async () => (await field('Network').inputValue()) === 'default')
  await page.getByText('Add an SSH key').waitFor()
  await field('Image').selectOption('rocky-9')
  await until('the user of the image', async () => (await field('User').inputValue()) === 'rocky')
  assert.equal(await field('Disk size').inputValue(), '16')
  await field('Operating system').selectOption('windows')
  await until('the memory of Windows', async () => (await field('Memory').inputValue()) === '4')
  await field('Memory').fill('256 MiB')
  await field('Installation ISO').selectOption('installer')
  await field('Driver ISO').selectOption('drivers')
  await field('Disk size').fill('16 MiB')
  await field('Name').fill('win')
  await page.getByText('Planned changes').waitFor()
  await shot('create-windows')
  await submit('Create', '**/vms/default/win/console')
  const vm = await read('/v1/vms/win')
  assert.deepEqual([vm.os, vm.firmware, vm.secure_boot, vm.tpm, vm.nics[0].model], ['windows', 'uefi', 'on', true, 'e1000e'])
  assert.deepEqual([...vm.disks, ...vm.cdroms].map((one) => [one.image, one.boot_order]), [[undefined, 1], ['installer', 2], ['drivers', undefined]])
}

async function changeDevices() {
  await go(page, '/vms/default/win/disks')
  await change('Eject cd', 'Eject')
  await change('Insert an ISO into cd', 'Insert', () => dialog.getByLabel('ISO').selectOption('drivers'))
  await change('Remove cd2', 'Remove')
  await change('Add drive', 'Add drive')
  await change('Edit root', 'Save', () => dialog.getByLabel('Bus').selectOption('virtio'))
  await change('Resize root', 'Resize', () => dialog.getByLabel('New size', { exact: true }).fill('32 MiB'))
  await shot('disks')
  const { disks, cdroms } = await read('/v1/vms/win')
  assert.deepEqual(cdroms, [{ name: 'cd', image: 'drivers', boot_order: 2 }, { name: 'cd2' }])
  assert.deepEqual([disks[0].bus, disks[0].boot_order, (await read('/v1/volumes/win-root')).size_bytes], ['virtio', 1, 32 << 20])
}

async function cloneRunning() {
  await go(page, '/vms/default/web-1')
  await button(page, 'More').click()
  await change('Clone', 'Clone', () => dialog.getByLabel('Clone name').fill('web-2'))
  await page.locator('.toast', { hasText: 'Clone web-2 is ready.' }).waitFor()
  await until('the temporary snapshot is gone', async () => !(await read('/v1/vms/web-1/snapshots')).items?.length)
}

async function editSettings() {
  const before = await read('/v1/vms/web-2')
  await go(page, '/vms/default/web-2/edit')
  await field('Operating system').selectOption('windows')
  await section('Boot order')
  await field('Disk root').check()
  await field('Network default (PXE)').check()
  await button(page, 'Move up: Network default (PXE)').click()
  await section('Cloud-init')
  await page.getByLabel('Allow sudo without a password').check()
  await section('Snapshot schedule')
  faults.deaf = true // the plan of a half-typed schedule is refused
  await field('Repeat').selectOption('interval')
  await field('Interval').fill('6h')
  await field('Keep last').fill('4')
  await page.getByText('Show as a configuration file').click()
  await page.locator('pre', { hasText: 'keep_last' }).waitFor()
  await faults.settled()
  faults.deaf = false
  await submit('Save', '**/vms/default/web-2')
  const after = await read('/v1/vms/web-2')
  assert.deepEqual(after, {
    ...before, modified: after.modified, ...(after.modified_at && { modified_at: after.modified_at }),
    os: 'windows', firmware: 'bios', secure_boot: 'off', video: 'virtio', snapshots: { every_ns: 21_600e9, keep_last: 4 },
    disks: [{ ...before.disks[0], bus: 'virtio', boot_order: 2 }], nics: [{ ...before.nics[0], model: 'virtio', boot_order: 1 }],
    cloud_init: { users: [{ ...before.cloud_init.users[0], sudo: true }] },
  })
}

async function shareImage() {
  await go(page, '/images')
  await button(page, 'Add from catalog').click()
  await dialog.getByText(/^debvisor image create \S+ --url https:.* --checksum https:/).waitFor({ state: 'attached' })
  await page.keyboard.press('Escape')
  await go(page, '/images/default/base')
  await change('Share', 'Share')
  await go(page, '/vms/new')
  await field('Tenant').selectOption('shop')
  await field('Image').locator('optgroup[label=Shared] option[value=base]').waitFor({ state: 'attached' })
  await field('Image').selectOption('base')
  await field('Memory').fill('64 MiB')
  await field('Name').fill('from-shared')
  await submit('Create', '**/vms/shop/from-shared')
  assert.equal((await read('/v1/vms/from-shared?tenant=shop')).disks[0].image, 'base')
}

async function administer() {
  await go(page, '/')
  await page.locator('main section', { hasText: 'Top consumers' }).getByRole('link', { name: 'web-1' }).waitFor()
  await go(page, '/nodes/node1/log')
  await field('Filter lines').fill('starting VM')
  await page.locator('pre', { hasText: 'starting VM' }).waitFor()

  await go(page, '/sso')
  await page.getByRole('link', { name: 'New provider' }).click()
  const provider = { Name: 'corp', 'Issuer URL': 'https://login.invalid', 'Client ID': 'debvisor', Group: 'Domain Admins' }
  for (const [label, text] of Object.entries(provider)) await page.getByLabel(label, { exact: true }).fill(text)
  await page.getByLabel('Roles', { exact: true }).selectOption('admin')
  await shot('sso-form')
  await button(page, 'Create').click()
  await page.getByText('Group Domain Admins: admin').waitFor()
  await shot('sso')

  await go(page, '/cluster/backup')
  for (const label of ['Passphrase', 'Repeat the passphrase']) await field(label).fill('canary tramway olive')
  const [file] = await Promise.all([page.waitForEvent('download'), button(page, 'Download backup').click()])
  assert.ok(statSync(await file.path()).size > 1000)
}

async function usePalette() {
  const { mac } = (await read('/v1/vms/web-1')).nics[0]
  const searches = [['migrate web-1', 'Migrate web-1'], ['reboot web', 'Restart web-1'], [mac, 'web-1'], ['2fa', 'My account'], ['drain node1', 'Drain node1']]
  await page.keyboard.press('Control+k')
  for (const [query, first] of searches) {
    await dialog.getByRole('combobox').fill(query)
    await dialog.getByRole('option', { selected: true }).getByText(first, { exact: true }).waitFor()
  }
  await page.keyboard.press('Enter')
  await dialog.getByRole('heading', { name: 'Drain node1' }).waitFor()
}

try {
  await signInWithKey(page)
  for (const step of [furnish, navigate, useList, createWindows, changeDevices, cloneRunning, editSettings, shareImage, administer, usePalette]) {
    await step()
    console.log(step.name)
  }
} catch (cause) {
  faults.add(page.url(), cause.stack)
  await shot('failed').catch(() => {})
}
await browser.close()
for (const [what, where] of faults.all) console.log(`FAULT ${where}: ${what}`)
process.exitCode = faults.all.size ? 1 : 0
