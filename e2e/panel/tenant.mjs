// An administrator creates a tenant, whose user creates, backs up, restores and rebuilds a VM. It is then suspended and exported.
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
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

/** refused runs steps in which the server is expected to refuse a request. */
async function refused(steps) {
  faults.deaf = true
  await steps()
  await faults.settled()
  faults.deaf = false
}

async function shareImage() {
  const bytes = Buffer.alloc(1 << 20, 'base')
  const sha256 = createHash('sha256').update(bytes).digest('hex')
  await ask(page, 'POST', '/v1/images', { name: 'base', format: 'raw', sha256, size_bytes: bytes.length, shared: true })
  await ask(page, 'PUT', '/v1/images/base/content', bytes, { 'Content-Type': 'application/octet-stream' })
}

async function createAndErase() {
  await ask(page, 'POST', '/v1/tenant-setup', { tenant: { name: 'typo' }, subnet: 'auto', backup_store: 'vault', user: 'lee' })
  await go(page, '/tenants/typo')
  await click('Delete with contents')
  await field('Type typo to confirm', dialog).fill('typo')
  await refused(() => submit('Delete with contents')) // the page may still ask for its usage
  assert.deepEqual((await read('/v1/tenants')).items.map(({ name }) => name), ['default'])
}

async function createTenant() {
  await ask(page, 'POST', '/v1/users', { name: 'taken', roles: ['viewer'] })
  await go(page, '/tenants')
  await main.getByRole('link', { name: 'New tenant' }).first().click()
  await field('vCPUs').fill('4')
  await field('Disks').fill('50')
  await field('Backups').fill('20')
  await field('Backup data').fill('500')
  await field('Default pool').selectOption('fast')
  await field('Daily backups to').selectOption('vault')
  assert.equal(await main.locator('[aria-invalid=true], .problem').count(), 0)
  await refused(async () => {
    for (const [label, bad, good] of [['Name', 'default', 'acme'], ['Subnet', '10', ''], ['Username', 'taken', 'Kim.Lee']]) {
      await field(label).fill(bad)
      await field(label).and(page.locator('[aria-invalid=true]')).waitFor()
      await field(label).fill(good)
      await planned()
    }
  })
  await page.evaluate(() => scrollTo(0, 0))
  await look('new-tenant')
  await click('Create tenant')
  const password = await dialog.locator('pre').textContent()
  await look('password')
  await dialog.getByRole('button').last().click()
  await main.getByRole('link', { name: 'kim-lee' }).waitFor()
  await look('tenant')
  assert.deepEqual((await read('/v1/tenants/acme')).quota, { cpus: 4, disk_bytes: 50 * 2 ** 30, backups: 20, backup_data_bytes: 500 * 2 ** 30 })
  return password
}

async function signIn(password) {
  await page.goto('about:blank')
  await page.context().clearCookies()
  await page.goto('/')
  await page.getByLabel('Username').fill('Kim.Lee')
  await page.getByLabel('Password').fill(password)
  await button(page, 'Sign in').click()
  await page.getByLabel('Current password').fill(password)
  await page.getByLabel('New password').fill('canary granite ferry lantern')
  await button(page, 'Set password').click()
  await page.locator('#page h1').waitFor()
  await look('overview')
}

async function createVM() {
  await main.getByRole('link', { name: 'New VM' }).first().click()
  await field('Image').selectOption('base')
  await field('IP address').fill('10.216.0.50')
  await field('Password').fill('canary-of-the-guest')
  await field('Name').fill('DC01')
  await planned()
  await look('new-vm')
  await click('Create')
  await page.waitForURL('**/vms/acme/dc01')
  await main.getByText('Running').first().waitFor()
  const vm = await read('/v1/vms/dc01?tenant=acme')
  assert.equal(vm.disks[0].pool, 'fast')
  assert.deepEqual(vm.nics[0].addresses, ['10.216.0.50'])
  assert.ok(vm.cloud_init.users[0].password_secret)
  await look('vm')
}

async function backUpAndRestore() {
  const replaced = await read('/v1/volumes/dc01-root?tenant=acme')
  await main.locator('a[href$="/dc01/backups"]').first().click()
  await click('Back up now')
  assert.equal(await field('Store', dialog).inputValue(), 'vault')
  await look('back-up')
  await submit('Back up now')
  await refused(async () => {
    await main.getByRole('link', { name: 'Restore in place' }).click()
    await click('Continue')
    await click('Shut down dc01')
    await submit('Shut down')
    await field('Type dc01 to confirm').fill('dc01')
    await planned()
    await click('Replace disks')
    await main.locator('.step > h2', { hasText: 'Done' }).waitFor()
  })
  await look('restored')
  const volume = await read('/v1/volumes/dc01-root?tenant=acme')
  assert.notEqual(volume.id, replaced.id)
  assert.ok(volume.restored_from)
}

async function rebuild() {
  const replaced = await read('/v1/volumes/dc01-root?tenant=acme')
  await go(page, '/vms/acme/dc01')
  await click('More')
  await page.getByRole('button', { name: /^Rebuild/ }).click()
  assert.equal(await field('Image', dialog).inputValue(), 'base')
  await look('rebuild')
  await submit('Rebuild')
  assert.notEqual((await read('/v1/volumes/dc01-root?tenant=acme')).id, replaced.id)
}

async function suspendAndExport() {
  const customer = await page.context().cookies()
  await page.goto('about:blank')
  await page.context().clearCookies()
  await refused(() => signInWithKey(page))
  await go(page, '/tenants/acme')
  await click('Suspend')
  await field('Reason', dialog).fill('<b>unpaid</b>')
  await look('suspend')
  await submit('Suspend')
  await main.getByText('This tenant is suspended: <b>unpaid</b>').waitFor()
  await look('suspended')
  const [download] = await Promise.all([page.waitForEvent('download'), click('Export as HCL')])
  assert.match(readFileSync(await download.path(), 'utf8'), /vm "dc01"/)

  const provider = await page.context().cookies()
  const switchTo = async (cookies, path) => {
    await page.goto('about:blank')
    await page.context().clearCookies()
    await page.context().addCookies(cookies)
    await page.goto(path)
  }
  await refused(async () => {
    await switchTo(customer, '/')
    await main.getByText('<b>unpaid</b>').first().waitFor()
    await look('locked-out')
    assert.equal(await main.getByText('Nothing is at risk').count(), 0)
    await switchTo(provider, '/tenants/acme')
  })
  await click('Resume')
  await submit('Resume')
  assert.equal((await read('/v1/tenants/acme')).suspension, undefined)
}

async function listStorage() {
  await go(page, '/storage')
  await main.getByRole('row', { name: /fast.*Default/ }).waitFor()
  await look('pools')
  await go(page, '/backups/settings')
  await main.getByRole('row', { name: /vault.*Default/ }).waitFor()
  assert.ok(!(await page.content()).includes((await read('/v1/backup_stores/vault')).url))
  await look('stores')
  await go(page, '/new/volume')
  await until('the form offers the pools', () => main.locator('[data-field=pool] option[value=fast]').count())
}

try {
  await signInWithKey(page)
  await shareImage()
  await createAndErase()
  const password = await createTenant()
  await refused(() => signIn(password)) // the overview also asks for the cluster and the audit log
  await createVM()
  await backUpAndRestore()
  await rebuild()
  await listStorage()
  await suspendAndExport()
  assert.deepEqual([...faults.all], [])
} catch (cause) {
  await page.screenshot({ path: join(shots, 'failed.png'), fullPage: true })
  throw cause
} finally {
  await browser.close()
}
