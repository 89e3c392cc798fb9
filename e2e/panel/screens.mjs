// The ten main screens in one state of the cluster: node screens.mjs, with the settings that screens_test.go gives it.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { inspect, watch } from './faults.mjs'
import { ask, button, confirm, go, launch, open, require, shots, signInWithKey, until } from './parts.mjs'

const state = process.env.PANEL_STATE
const desktop = { width: 1440, height: 900 }
const screens = {
  overview: '/',
  vms: '/vms',
  vm: state === 'empty' ? '/vms/new' : '/vms/default/db',
  nodes: '/nodes',
  node: '/nodes/node3',
  storage: '/storage',
  networks: '/networks',
  backups: '/backups',
  alerts: '/alerts',
  tasks: '/tasks',
}

const browser = await launch()
const page = await open(browser, { viewport: desktop })
await signInWithKey(page)
const faults = watch(page)
const main = page.locator('main')
const dialog = page.getByRole('dialog')
const header = (tone) => page.locator(`header [role=status] [data-tone=${tone}]`)
const row = (name) => main.locator(`tr:has(a[href="/vms/default/${name}"])`)
const read = async (path) => (await ask(page, 'GET', path)).json()

async function look(name) {
  if (!(await page.evaluate(() => 'axe' in window))) await page.evaluate(readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8'))
  await inspect(page, faults, join(shots, `${state}-${name}`))
  assert.doesNotMatch(await main.innerText(), /epoch|class [A-D]\b|_bytes|_ns\b/)
}

async function tour() {
  for (const [name, path] of Object.entries(screens)) {
    await go(page, path)
    await look(name)
  }
}

async function submit(verb) {
  await confirm(page, verb)
  await dialog.waitFor({ state: 'hidden' })
}

async function onBoth(action) {
  for (const name of ['db', 'mail']) await page.getByLabel(`Select ${name}`, { exact: true }).check()
  await row('db').click({ button: 'right' })
  await page.getByRole('menu', { name: '2 selected' }).getByRole('menuitem', { name: action }).click()
}

async function actOnMany() {
  await go(page, '/vms')
  await onBoth('Set label')
  await dialog.getByLabel('Label', { exact: true }).fill('env')
  await dialog.getByLabel('Value').fill('prod')
  await submit('Set label')
  assert.deepEqual((await read('/v1/vms')).items.map(({ labels }) => labels?.env), ['prod', 'prod', undefined])
  await onBoth('Migrate')
  await dialog.getByLabel('Target node').selectOption('node3')
  await submit('Migrate')
  for (const name of ['db', 'mail']) await row(name).getByText('node3').waitFor()
  await onBoth('Back up now')
  await submit('Back up now')
  assert.deepEqual((await read('/v1/backups')).items.filter(({ policy }) => !policy).map(({ vm }) => vm), ['db', 'mail'])
}

/** keepTarget adds and removes a row above the one that has the focus. */
async function keepTarget() {
  await row('mail').focus()
  await ask(page, 'POST', '/v1/vms', { name: 'app', cpus: 1, memory_bytes: 64 << 20, power: 'off' })
  await row('app').waitFor()
  await page.keyboard.press('Space')
  assert.ok(await page.getByLabel('Select mail', { exact: true }).isChecked(), 'the key selected another VM')
  await ask(page, 'DELETE', '/v1/vms/app', undefined, { 'If-Match': '*' })
  await row('app').waitFor({ state: 'detached' })
  await page.keyboard.press('Enter')
  await page.waitForURL('**/vms/default/mail')
}

async function useTree() {
  await go(page, '/vms/default/web/disks')
  await page.getByRole('treeitem', { name: /^db / }).click()
  await page.waitForURL('**/vms/default/db/disks')
  await page.keyboard.press('Shift+F10')
  await page.getByRole('menu', { name: 'db' }).waitFor()
  await until('the keyboard reaches the item', async () => {
    await page.keyboard.press('ArrowDown')
    return (await page.locator(':focus').innerText()) === 'Take snapshot'
  })
  await page.keyboard.press('Enter')
  await dialog.getByLabel('Name').fill('before')
  await submit('Take snapshot')
  await page.getByRole('treeitem', { name: /^local/ }).click()
  await page.waitForURL('**/pools/local')
}

async function useTimeline() {
  await go(page, '/vms/default/db')
  await main.getByRole('img', { name: 'Screen of db' }).waitFor()
  await main.getByRole('button', { name: /^Snapshot before/ }).click()
  await button(main, 'Roll back').click()
  await submit('Roll back')
  await main.getByRole('button', { name: /^Backup db-/ }).last().click()
  await main.getByRole('link', { name: 'Restore in place' }).first().waitFor()
}

/** loadSlowly holds back the states of the VMs, and the conditions. */
async function loadSlowly() {
  let release
  const released = new Promise((resolve) => (release = resolve))
  await page.route(/\/v1\/(instances|conditions)\b/, async (route) => {
    await released
    await route.continue()
  })
  await Promise.all([page.waitForResponse(/\/v1\/vms\?/), page.goto('/')])
  await main.getByText('3 of 3 VMs').waitFor() // the backups load after the VMs
  assert.doesNotMatch(await page.locator('body').innerText(), /pending|not placed|healthy|nothing is at risk/i)
  release()
  await main.getByText('3 VMs running').waitFor()
  for (const name of ['CPU', 'Memory', 'Storage', 'Backups', 'node3 Memory']) {
    const { y, height } = await main.getByRole('meter', { name, exact: true }).boundingBox()
    assert.ok(y + height < desktop.height, `${name} is not on the first screen`)
  }
}

async function followAdvice() {
  await go(page, '/vms/default/db')
  await main.locator('li', { hasText: 'VM down' }).getByRole('button', { name: 'How to fix' }).click()
  await button(dialog, 'Open node3').click()
  await main.getByRole('heading', { name: 'node3' }).waitFor()
  await button(main.locator('li', { hasText: 'Node unreachable' }), 'How to fix').click()
  await look('advice')
  await button(dialog, 'Confirm node is powered off').click()
  await dialog.getByRole('checkbox').first().check()
  await dialog.getByRole('checkbox').last().check()
  await dialog.locator('footer button').last().click()
  await dialog.getByText(/db cannot start without its disks.*recover it from a copy/).waitFor()
  await look('confirm-off')
  await dialog.getByLabel('Type node3 to confirm').fill('node3')
  await dialog.locator('button[type=submit]:not([aria-disabled])').click()
  await dialog.waitFor({ state: 'hidden' })
  await main.locator('header').getByRole('button', { name: /powered off/ }).waitFor({ state: 'hidden' })
  await go(page, '/vms/default/db')
  await main.locator('li', { hasText: 'VM down' }).getByRole('button', { name: 'How to fix' }).click()
  await dialog.getByRole('button', { name: /^Recover/ }).click()
  await dialog.getByText(/gets disk root from backup/).waitFor()
  await button(dialog, 'Cancel').click()
  await go(page, '/vms')
  await button(main, 'Recover 2 VMs').click()
  await look('recovery')
  await submit('Recover')
  for (const name of ['db', 'mail']) await row(name).getByText('Running').waitFor()
  await go(page, '/nodes/node3')
  await main.getByText(/from a backup, without the writes/).waitFor()
}

/** skipSetup skips the steps that this cluster lacks: an account, shared storage and HA. */
async function skipSetup() {
  await go(page, '/')
  for (const step of ['Personal account', 'Storage', 'High availability']) await button(main, `Skip “${step}”`).click()
  await header('good').waitFor()
}

const steps = {
  empty: [() => header('busy').waitFor(), tour],
  healthy: [actOnMany, keepTarget, useTree, useTimeline, loadSlowly, skipSetup, tour],
  failing: [() => header('bad').getByText('Node unreachable: node3').waitFor(), tour, followAdvice],
}

try {
  for (const step of steps[state]) await step()
} catch (cause) {
  faults.add(page.url(), cause.stack)
  await page.screenshot({ path: join(shots, `${state}-failed.png`) })
}
await browser.close()
for (const [what, where] of faults.all) console.log(`FAULT ${where}: ${what}`)
process.exitCode = faults.all.size ? 1 : 0
