// The forms of all writable kinds: node forms.mjs, with the settings that forms_test.go gives it.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { samplesOf } from './formsamples.mjs'
import { fieldAt, fillForm, schemaOf, unfold } from './formsfill.mjs'
import { assertContains, browser, inspect, label, page, read, session, step, submit, visit } from './formspage.mjs'
import { ask, button, confirm, go, open, until } from './parts.mjs'

const outside = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1')
await once(outside, 'listening')
const samples = samplesOf(`127.0.0.1:${outside.address().port}`, process.env.PANEL_BACKUPS)
const changeElsewhere = async (path, values) => ask(page, 'PUT', path, { ...(await read(path)), ...values })
const content = (object) => ({ ...object, modified: 0, modified_at: '' })

/** writableKinds maps each kind that has the generic write routes to the path of its collection. */
async function writableKinds() {
  const { paths } = await read('/v1/openapi.json')
  const found = Object.entries(paths).filter(([, { post }]) => post?.summary?.startsWith('Create an object of kind'))
  return Object.fromEntries(found.map(([path, { post }]) => [post['x-debvisor-kind'], path]))
}

async function locate(kind, collection) {
  const { singleton, fields } = await schemaOf(page, kind)
  const name = singleton ?? samples[kind].name ?? 'sample'
  const tenant = fields.some((field) => field.name === 'tenant') ? (samples[kind].tenant ?? 'default') : undefined
  const path = `${collection}/${name}${tenant ? `?tenant=${tenant}` : ''}`
  return { kind, name, path, key: `${kind}/${tenant ?? '-'}/${name}`, values: singleton ? samples[kind] : { name, ...samples[kind] } }
}

async function create({ kind, path, values }) {
  await visit(`/new/${kind}`)
  await fillForm(page, kind, values)
  await submit()
  assertContains(await read(path), values, kind)
}

async function saveUnchanged({ kind, name, path, key }) {
  const before = await read(path)
  const planned = page.waitForResponse((response) => response.request().method() === 'PUT' && response.url().includes('plan=true'))
  await visit(`/edit/${key}`)
  const plan = await planned
  assert.ok(plan.ok(), await plan.text())
  assert.deepEqual(plan.request().postDataJSON(), before)
  for (const change of (await plan.json()).changes ?? []) {
    const retriesFailedOrder = kind === 'acme_certificate' && change.kind === 'certificate_state'
    if (!retriesFailedOrder) assert.deepEqual(content(change.after), content(change.before))
  }
  await unfold(page)
  await page.getByText('Show as a configuration file').click()
  await page.locator('aside pre', { hasText: `${kind} "${name}"` }).waitFor()
  assert.doesNotMatch(await page.locator('main aside').textContent(), /canary|unshown/)
  await inspect(kind)
  await submit()
  assert.deepEqual(content(await read(path)), content(before))
}

async function edit({ kind, path, key }) {
  const before = await read(path)
  const labels = { edited: 'yes' }
  await visit(`/objects/${key}`)
  await page.getByRole('link', { name: 'History' }).click()
  await page.locator('main .summary').waitFor()
  await page.getByRole('link', { name: 'Edit', exact: true }).click()
  await fillForm(page, kind, { labels })
  await submit()
  assert.deepEqual(content(await read(path)), content({ ...before, labels }))
}

async function remove({ kind, name, path }) {
  await visit(`/objects/${kind}`)
  await button(page, `Delete ${name}`).press('Enter')
  await page.getByRole('dialog').waitFor()
  for (const input of await label(`Type ${name} to confirm`).all()) await input.fill(name)
  await confirm(page, 'Delete')
  await page.getByRole('dialog').waitFor({ state: 'detached' })
  await assert.rejects(read(path), / 404 /)
}

async function createSecretInForm() {
  await visit('/new/receiver')
  await label('Password or key').selectOption({ label: 'New secret…' })
  await page.getByRole('dialog').getByLabel('Name').fill('password')
  await page.getByRole('dialog').getByLabel('Value').fill('canarycanary') // valid base64, as a TSIG key must be
  await confirm(page, 'Show plan')
  await confirm(page, 'New secret')
  await until('the new secret is selected', async () => (await label('Password or key').inputValue()) === 'password')
  await inspect('new-receiver')
}

async function showErrors() {
  await visit('/new/network')
  await button(page, 'Create').click()
  await fieldAt(page, 'name').getByText('This field is required.').waitFor()
  await fillForm(page, 'network', { name: 'wrong', mtu: 5 })
  const invalid = fieldAt(page, 'mtu').locator('[aria-invalid=true]')
  await invalid.waitFor()
  await page.locator('summary', { hasText: 'Advanced' }).click()
  await invalid.waitFor({ state: 'detached' })
  await button(page, 'Create').click()
  await invalid.and(page.locator(':focus')).waitFor()
  await inspect('errors')
}

/** revealPreset checks that a link cannot fill in a value unseen. */
async function revealPreset() {
  const preset = JSON.stringify({ name: 'linked', roles: ['viewer'], addresses: ['10.0.0.0/8'], subject: 'hidden' })
  await visit(`/new/user?${new URLSearchParams({ preset })}`)
  assert.equal(await label('Addresses').inputValue(), '10.0.0.0/8')
  await label('Roles').press('ArrowDown') // opens the list, and adds no role
  await page.keyboard.press('Escape')
  await submit()
  const { subject, roles } = await read('/v1/users/linked')
  assert.deepEqual({ subject, roles }, { subject: undefined, roles: ['viewer'] })
}

async function editConcurrently() {
  const path = '/v1/networks/shared'
  await ask(page, 'POST', '/v1/networks', { name: 'shared', driver: 'isolated' })
  await visit('/edit/network/default/shared')
  await fillForm(page, 'network', { description: 'mine', labels: { by: 'me' } })
  await changeElsewhere(path, { mtu: 1400 })
  await button(page, 'Merge their changes').waitFor()
  await label('Description').press('Enter')
  await button(page, 'Merge their changes').click()
  assert.equal((await read(path)).description, undefined)
  assert.equal(await label('Description').inputValue(), 'mine')
  assert.equal(await label('MTU').inputValue(), '1400')
  await changeElsewhere(path, { description: 'theirs' })
  await page.getByText('You both changed: description.').waitFor()
  await inspect('conflict')
  await button(page, 'Merge, and use their values').click()
  await submit()
  assertContains(await read(path), { description: 'theirs', mtu: 1400, labels: { by: 'me' } }, 'network')
}

async function refuseReplacedObject() {
  const create = () => ask(page, 'POST', '/v1/networks', { name: 'twice', driver: 'isolated' })
  await create()
  await visit('/edit/network/default/twice')
  await label('Description').fill('of the first one')
  await ask(page, 'DELETE', '/v1/networks/twice', undefined, { 'If-Match': '*' })
  await create()
  await page.getByText('created another one with its name').waitFor()
  assert.equal(await page.getByRole('button', { name: /^Merge/ }).count(), 0)
}

async function confirmDiskDeletion() {
  const disks = [{ name: 'root', size_bytes: 2 ** 24 }]
  await ask(page, 'POST', '/v1/vms', { name: 'careful', cpus: 1, memory_bytes: 2 ** 27, power: 'off', disks })
  await visit('/edit/vm/default/careful')
  await button(page, 'Remove disk 1').click()
  await button(page, 'Save').click()
  await label('Delete these volumes when I save').check()
  assert.equal((await read('/v1/vms/careful')).disks.length, 1)
  await submit()
  assert.equal((await read('/v1/vms/careful')).disks?.length ?? 0, 0)
  await ask(page, 'DELETE', '/v1/vms/careful', undefined, { 'If-Match': '*' })
}

/** loseRace changes the object while the form's request is under way, and then deletes it. */
async function loseRace() {
  const path = '/v1/networks/shared'
  await visit('/edit/network/default/shared')
  await label('Description').fill('too late')
  const overtake = async (route) => {
    await changeElsewhere(path, { mtu: 1300 })
    await route.continue()
  }
  await page.route(/networks\/shared\?tenant=default$/, overtake, { times: 1 })
  await button(page, 'Save').click()
  await button(page, 'Merge their changes').waitFor()
  assertContains(await read(path), { description: 'theirs', mtu: 1300 }, 'network')
  await ask(page, 'DELETE', path, undefined, { 'If-Match': '*' })
  await page.locator('main aside').getByText('Someone else deleted').waitFor()
  assert.equal(await label('Description').inputValue(), 'too late')
}

/** mergeInPage edits one field of a hand-written form while someone else adds a label. */
async function mergeInPage(href, path, [field, text], expected) {
  await visit(href)
  await label(field).fill(text)
  await changeElsewhere(path, { labels: { by: 'others' } })
  const theirs = await read(path)
  await button(page, 'Merge their changes').click()
  await submit()
  assert.deepEqual(content(await read(path)), content({ ...theirs, ...expected }))
}

async function mergeInDialog() {
  const path = '/v1/api_keys/robot'
  await ask(page, 'POST', '/v1/api_keys', { name: 'robot', role: 'developer', forever: true })
  await visit('/keys/robot')
  await button(page, 'Edit').click()
  await label('Role').selectOption('viewer')
  await ask(page, 'PUT', path, { addresses: ['10.0.0.0/8'] }, { 'If-Match': `"${(await read(path)).modified}"` })
  await button(page, 'Merge their changes').click()
  await confirm(page, 'Show plan')
  await confirm(page, 'Save')
  await page.getByRole('dialog').first().waitFor({ state: 'detached' })
  assertContains(await read(path), { role: 'viewer', addresses: ['10.0.0.0/8'] }, 'key')
}

/** workInTenant uses the pickers and the HCL view with a key that is limited to one tenant. */
async function workInTenant() {
  await ask(page, 'POST', '/v1/tenants', { name: 'team' })
  const { key } = await (await ask(page, 'POST', '/v1/api_keys', { name: 'team', role: 'developer', tenants: ['team'] })).json()
  const own = await open(browser)
  await own.goto('/new/volume')
  await button(own, 'Use an API key instead').click()
  await own.getByLabel('API key').fill(key)
  await button(own, 'Sign in').click()
  await own.getByLabel('Name', { exact: true }).fill('data')
  await own.getByLabel('Unit of Size').selectOption({ label: 'MiB' })
  await own.getByLabel('Size', { exact: true }).fill('16')
  await own.getByText('Show as a configuration file').click()
  await own.locator('aside pre', { hasText: '"16MiB"' }).waitFor()
  await button(own, 'Create').click()
  await own.waitForURL('**/volumes/team/data')
  await own.context().close()
}

async function seePages() {
  await visit('/networks/forwards')
  const link = page.locator('main').getByRole('link', { name: 'sample' })
  await link.waitFor()
  await inspect('list')
  await link.click()
  await page.locator('dd', { hasText: 'tcp/20022:22' }).waitFor()
  await inspect('object')
  await visit('/cluster/settings')
  await page.locator('dd', { hasText: '20000-20099' }).waitFor()
  await inspect('settings')
}

async function manageZone() {
  await ask(page, 'PUT', '/v1/dns_zones/shop', { domain: 'shop.example.org', networks: ['sample'], dnssec: true })
  await ask(page, 'PUT', '/v1/dns_records/shop-www', { zone: 'shop', host: 'www', type: 'CNAME', values: ['sample'] })
  await visit('/networks/dns')
  await page.locator('main').getByRole('link', { name: 'shop' }).click()
  await button(page, 'Rotate key').click()
  await confirm(page, 'Rotate key')
  await button(page, 'Confirm DS change').click()
  await confirm(page, 'Confirm')
  assert.ok((await read('/v1/dns_zones/shop/dnssec')).retire_at)
  await inspect('zone')
  await page.locator('main').getByRole('link', { name: 'Records', exact: true }).click()
  await page.getByText('VM sample').waitFor()
  await inspect('zone-records')
  await button(page, 'Delete').click()
  await page.getByRole('dialog').getByRole('textbox').fill('shop')
  await confirm(page, 'Delete')
  await page.waitForURL('**/networks/dns')
  assert.deepEqual((await read('/v1/dns_records')).items.map(({ name }) => name), ['sample'])
}

await session(async () => {
  const collections = await writableKinds()
  assert.deepEqual(Object.keys(samples).sort(), Object.keys(collections).sort(), 'formsamples.mjs needs one object of each writable kind')
  const objects = []
  for (const kind of Object.keys(samples)) objects.push(await locate(kind, collections[kind])) // a node limits new connections
  const cases = [createSecretInForm, showErrors, revealPreset, editConcurrently, loseRace, mergeInDialog, workInTenant]
  for (const run of [refuseReplacedObject, confirmDiskDeletion, ...cases]) await step(run.name, run)
  for (const object of objects) {
    await step(object.kind, async () => {
      await create(object)
      await saveUnchanged(object)
      await edit(object)
    })
  }
  await step('pages', seePages)
  await step('DNS zone', manageZone)
  await step('merge in the VM form', () =>
    mergeInPage('/vms/default/sample/edit', '/v1/vms/sample', ['Description', 'mine'], { description: 'mine' }))
  await step('merge in the host network form', () =>
    mergeInPage('/host-networks/node1/edit', '/v1/host_networks/node1', ['Confirmation time', '2m'], { confirm_within_ns: 120e9 }))
  for (const object of objects.reverse().filter(({ kind }) => kind !== 'config')) await step(`delete ${object.kind}`, () => remove(object))
})
outside.close()
