// The forms and plans of everyday tasks. No node allows host commands, so no share is mounted.
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { unfold } from './formsfill.mjs'
import { assertContains, inspect, label, page, read, session, step, submit, visit } from './formspage.mjs'
import { ask, button, confirm, shots, until } from './parts.mjs'

const recoveryKey = 'age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p'
const dialog = page.getByRole('dialog')
const planned = () => page.getByText('Planned changes').waitFor()
const cell = (row, name) => page.getByRole('group', { name: row, exact: true }).getByLabel(name, { exact: true })
const instanceOf = async (name) => (await read('/v1/instances')).items.find(({ vm }) => vm === `default/${name}`)

async function createVMs() {
  await visit('/vms/new')
  await label('Source').getByRole('radio').last().check()
  await label('Name').fill('books')
  await label('Memory').fill('2')
  await label('Unit of Memory').selectOption('GiB')
  await label('Disk size').fill('16')
  await label('Unit of Disk size').selectOption('MiB')
  await planned()
  await inspect('vm')
  await submit()
  assertContains(await read('/v1/vms/books'), { memory_bytes: 2 ** 31, disks: [{ size_bytes: 2 ** 24 }] }, 'vm')
  for (const name of ['post', 'spare']) await ask(page, 'POST', '/v1/vms', { name, cpus: 1, memory_bytes: 2 ** 27 })
  await until('books runs', async () => (await instanceOf('books'))?.state === 'running')
}

async function pickVMsAndTime() {
  const path = '/v1/backup_policies/picked'
  await ask(page, 'POST', '/v1/backup_stores', { name: 'shelf', url: process.env.PANEL_BACKUPS, recovery_keys: [recoveryKey] })
  await visit('/new/backup_policy')
  await label('Name').fill('picked')
  await label('Store').selectOption('shelf')
  await button(page, 'Create').click()
  await page.locator('[data-field=vm_names]').getByText('This field is required.').waitFor()
  assert.doesNotMatch(await page.locator('main').innerText(), /all_vms/)
  await label('books').press('Space')
  await label('Filter by name or label').fill('pos')
  await button(page, 'Select all shown').press('Enter')
  await label('Filter by name or label').fill('')
  await label('Repeat').selectOption('weekly')
  await label('Time').fill('22:30')
  await page.locator('form time', { hasText: /^Sun.*22:30/ }).first().waitFor()
  await planned()
  await inspect('policy')
  await submit()
  assertContains(await read(path), { vm_names: ['books', 'post'], cron: '30 22 * * Sun' }, 'policy')

  await ask(page, 'POST', '/v1/vms/post/rename', { to: 'letters' })
  await visit('/edit/backup_policy/default/picked')
  await until('the renamed VM is selected', () => label('letters').isChecked())
  assert.equal(await label('Time').inputValue(), '22:30')
  await label('Select by').selectOption({ label: 'All VMs' })
  await ask(page, 'PUT', path, { ...(await read(path)), cron: '15 4 * * *' })
  await button(page, 'Merge their changes').click()
  await until('the merged time is shown', async () => (await label('Time').inputValue()) === '04:15')
  await submit()
  assertContains(await read(path), { all_vms: true, vm_names: undefined, vm_ids: undefined, cron: '15 4 * * *' }, 'policy')
}

async function followWarnings() {
  await visit('/vms/default/books/edit')
  await page.getByText('Placement and high availability').click()
  await page.setViewportSize({ width: 390, height: 844 })
  await label('High availability').selectOption('lease')
  const warnings = page.getByRole('group', { name: 'Warnings' })
  await button(warnings, 'Add standby').waitFor()
  const { y } = await warnings.boundingBox()
  const save = await button(page, 'Save').boundingBox()
  assert.ok(y > 0 && y < save.y && save.y < 844, 'the warnings are on the screen, above Save')
  assert.doesNotMatch(await warnings.innerText(), /debvisor |ha =/)
  await page.screenshot({ path: join(shots, 'warnings.phone.png') })
  await inspect('warnings')
  await button(warnings, 'Add standby').press('Enter')
  await button(warnings, 'Add standby').waitFor({ state: 'detached' })
  await submit() // HA needs no restart
  assertContains(await read('/v1/vms/books'), { ha: 'lease', standby: { rpo_ns: 60e9 } }, 'vm')
}

async function scheduleSnapshots() {
  await visit('/vms/default/books/edit')
  await page.getByText('Snapshot schedule').click()
  await label('Repeat').selectOption('daily')
  await label('Keep last').fill('3')
  await label('Time').fill('')
  await page.locator('[type=submit][aria-disabled]').waitFor()
  await label('Time').fill('05:00')
  await page.locator('form time').first().waitFor()
  await inspect('snapshots')
  await submit()
  assertContains((await read('/v1/vms/books')).snapshots, { cron: '0 5 * * *', keep_last: 3 }, 'snapshots')
  await visit('/vms/default/books/edit')
  await page.getByText('Snapshot schedule').click()
  await label('Repeat').selectOption({ label: 'Never' })
  await submit()
  assert.equal((await read('/v1/vms/books')).snapshots, undefined)
}

async function addNFSPool() {
  await visit('/storage')
  await page.getByRole('link', { name: 'Add NFS' }).click()
  await label('Name').fill('filer')
  await button(page, 'Create').click()
  await label('Server').and(page.locator('[aria-invalid=true]')).waitFor()
  await label('Server').fill('nas.invalid:/vms')
  await label('Server').press('Tab')
  assert.equal(await label('Export').inputValue(), '/vms')
  await planned()
  await page.getByRole('group', { name: 'Warnings' }).getByText('by hand').waitFor()
  await inspect('pool')
  await submit()
  assertContains(await read('/v1/pools/filer'), { driver: 'dir', nfs: 'nas.invalid:/vms', shared: true }, 'pool')
}

async function addShareStores() {
  await visit('/setup/backups')
  await page.getByText('Use a key that you already have').click()
  await label('Public key').fill(recoveryKey)
  await button(page, 'Use this key').click()
  await label('Store type').selectOption('nfs')
  await label('Server').fill('nas.invalid')
  await label('Export').fill('/backups')
  await planned()
  await inspect('store-nfs')
  await submit()
  assert.equal((await read('/v1/backup_stores/backups')).nfs, 'nas.invalid:/backups')
  await button(page, 'Change settings').waitFor()
  await inspect('store-unmounted')
  await button(page, 'Change settings').click()
  await label('Store type').selectOption('smb')
  await label('Server').fill('nas.invalid')
  await label('Share').fill('backups')
  await label('User and password').selectOption({ label: 'New secret…' })
  await dialog.getByLabel('Name').fill('filer')
  await dialog.getByLabel('Value').fill('ada:canary')
  await confirm(page, 'Show plan')
  await confirm(page, 'New secret')
  await dialog.first().waitFor({ state: 'detached' })
  await planned()
  await inspect('store-smb')
  await submit()
  assertContains(await read('/v1/backup_stores/backups'), { smb: '//nas.invalid/backups', credential: 'filer', nfs: undefined }, 'store')
}

async function editRules() {
  const rules = [
    { direction: 'ingress', protocol: 'tcp', ports: ['22'], cidrs: ['10.0.0.0/8'], description: 'SSH from the office' },
    { direction: 'ingress', protocol: 'icmp', icmp_types: ['echo-request'] },
  ]
  await ask(page, 'POST', '/v1/firewalls', { name: 'door', rules })
  await visit('/edit/firewall/default/door')
  await button(page, 'Add rule').press('Enter')
  await cell('Rule 3', 'Ports').fill('80, 443')
  await planned()
  await inspect('firewall')
  assert.ok((await page.getByRole('group', { name: 'Rule 3' }).boundingBox()).height < 60, 'a rule takes one line')
  await button(page, 'Remove rule 2').press('Enter')
  await submit()
  assertContains((await read('/v1/firewalls/door')).rules, [rules[0], { ports: ['80', '443'] }, undefined], 'rules')
}

async function editRecords() {
  await ask(page, 'PUT', '/v1/dns_zones/office', { domain: 'office.example.org' })
  for (const host of ['old', 'www']) {
    await ask(page, 'PUT', `/v1/dns_records/office-${host}`, { zone: 'office', host, type: 'A', values: ['192.0.2.1'] })
  }
  await visit('/dns/default/office')
  await page.getByRole('link', { name: 'Edit records' }).click()
  await button(page, 'Remove record 1').click()
  await cell('Record 1', 'Values').fill('192.0.2.2\n192.0.2.3')
  await button(page, 'Add record').click()
  await cell('Record 2', 'Host').fill('@')
  await cell('Record 2', 'Values').fill('10 www')
  await page.getByRole('group', { name: 'Record 2' }).getByRole('alert').waitFor()
  await inspect('records-refused')
  await cell('Record 2', 'Type').selectOption('MX')
  await planned()
  await inspect('records')
  await submit()
  const records = (await read('/v1/dns_records')).items.filter(({ zone }) => zone === 'office')
  assert.deepEqual(records.map(({ name, values }) => [name, values.length]), [['office-mx', 1], ['office-www', 2]])
}

async function pickBridgeAndMetric() {
  await visit('/new/network')
  await label('Name').fill('wired')
  await label('Bridge').selectOption({ label: 'br0 (all nodes)' })
  await label('Bridge').selectOption({ label: 'Enter another value…' })
  await label('Bridge').fill('vmbr9')
  await label('Bridge').press('Enter')
  await planned()
  await inspect('network')
  await submit()
  assert.equal((await read('/v1/networks/wired')).bridge, 'vmbr9')
  await visit('/new/alert_rule')
  await label('Name').fill('hot')
  await label('Metric').selectOption({ label: 'VM CPU (percent)' })
  await label('Above').fill('90')
  await unfold(page)
  await inspect('alert-rule')
  await submit()
  assert.equal((await read('/v1/alert_rules/hot')).metric, 'vm_cpu_percent')
}

async function deriveNames() {
  await visit('/new/user')
  await label('Name').fill('Jane.Doe')
  await label('Roles').selectOption('viewer')
  await submit()
  assert.deepEqual((await read('/v1/users/jane-doe')).roles, ['viewer'])
  await visit('/images/upload')
  const choose = (name) => page.locator('[type=file]').setInputFiles({ name, mimeType: 'text/plain', buffer: Buffer.alloc(512) })
  await choose('Win11_24H2.iso')
  assert.equal(await label('Name').inputValue(), 'win11-24h2')
  await label('Name').fill('mine')
  await choose('other.iso')
  assert.equal(await label('Name').inputValue(), 'mine')
}

async function readPlans() {
  await visit(`/nodes/${(await instanceOf('books')).owner}`)
  await button(page, 'Drain').click()
  await dialog.getByRole('row', { name: /^books node\d/ }).waitFor()
  await inspect('drain')
  await button(dialog, 'Cancel').click()
  await visit('/objects/vm')
  await button(page, 'Delete books').click()
  await dialog.getByText('This moves to the trash').waitFor()
  await inspect('trash')
  assert.doesNotMatch(await dialog.innerText(), /will be lost/)
  await button(dialog, 'Cancel').click()
  await visit('/regions')
  await page.getByRole('button', { name: /^Invite|invitation/ }).click()
  await confirm(page, 'Show plan')
  await dialog.getByText('A token is created').waitFor()
}

await session(async () => {
  const ofVMs = [createVMs, pickVMsAndTime, scheduleSnapshots, followWarnings]
  const others = [addNFSPool, addShareStores, editRules, editRecords, pickBridgeAndMetric, deriveNames, readPlans]
  for (const run of [...ofVMs, ...others]) await step(run.name, run)
})
