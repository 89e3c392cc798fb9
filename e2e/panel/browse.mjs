// Uses the panel as somebody would who tries everything once: node browse.mjs,
// with the settings that panel_test.go gives it. What it finds wrong it collects,
// so that one run tells all, and ends with status 1.
import { createHash, generateKeyPairSync, sign } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { falseAlarms, watch } from './faults.mjs'
import { fillForm } from './formsfill.mjs'
import { byKeyboard } from './keyboard.mjs'
import { audit, cancelMove, changeKey, declareBoard, emptyNode, letNodeJoin, narrowRole, seeFigures, seeWhy, tryOut } from './operate.mjs'
import { ask, button, confirm, go as follow, goBack, home, keepConsole, launch, open, patience, require, shots, signInWithKey, web } from './parts.mjs'
import { adaComes, comeFromProvider, kimComes, loseRight } from './people.mjs'
import { shareStream } from './tabs.mjs'

const axe = readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8')
const looks = [
  { name: 'wide-light', width: 1440, height: 900, colorScheme: 'light', rules: { type: 'tag', values: ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa'] } },
  { name: 'wide-dark', width: 1440, height: 900, colorScheme: 'dark', rules: ['color-contrast'] },
  { name: 'phone-dark', width: 390, height: 844, colorScheme: 'dark', rules: ['color-contrast'] },
  { name: 'phone-light', width: 390, height: 844, colorScheme: 'light', rules: ['button-name', 'link-name', 'scrollable-region-focusable', 'target-size'] },
]

const nodes = JSON.parse(process.env.PANEL_NODES) // process IDs by address
const browser = await launch()
const page = await open(browser, { viewport: looks[0] })
const faults = watch(page)

async function go(path) {
  await follow(page, path)
  await faults.settled()
}

/** row is the line of a table that has the link to an object. */
const row = (path) => page.locator(`main tr:has(a[href="${path}"])`)

async function makeVM() {
  await go('/vms/new')
  await page.getByLabel('Name', { exact: true }).fill('made-here')
  await page.getByLabel('Network', { exact: true }).selectOption('')
  await page.getByText('Planned changes').waitFor()
  await page.getByText('Show as a configuration file').click()
  await page.getByText('vm "made-here" {').waitFor() // the file that does the same
  await button(page, 'Create').click()
  await page.waitForURL('**/vms/default/made-here')
  await page.locator('main header').getByText('Running', { exact: true }).waitFor()
}

/** seeOthersWork has the API make and delete a VM while its list is shown. */
async function seeOthersWork() {
  await go('/vms')
  await ask(page, 'POST', '/v1/vms', { name: 'made-elsewhere', cpus: 1, memory_bytes: 64 << 20, power: 'off' })
  await row('/vms/default/made-elsewhere').waitFor()
}

/** covered is how many pixels of a list stay behind what is said, however far one scrolls. */
const covered = () =>
  page.evaluate(() => {
    const list = document.querySelector('main .body')
    list.scrollTop = list.scrollHeight
    return list.querySelector('table').getBoundingClientRect().bottom - document.querySelector('.toasts').getBoundingClientRect().top
  })

async function deleteAndUndo() {
  await go('/vms/default/made-elsewhere')
  await button(page, 'More').click()
  await page.locator('main').getByText('Delete', { exact: true }).click()
  await page.getByLabel('Type made-elsewhere to confirm').fill('made-elsewhere')
  await page.getByRole('dialog').getByRole('button', { name: 'Delete', exact: true }).click()
  const undo = page.locator('.toast', { hasText: 'made-elsewhere: Deleted.' }).getByRole('button', { name: 'Undo' })
  await undo.focus() // it stays for as long as somebody is at it
  await go('/audit')
  await page.locator('main td').first().waitFor()
  if ((await covered()) > 0) throw new Error('what is said covers the end of a long list')
  await go('/vms')
  await row('/vms/default/made-elsewhere').waitFor({ state: 'detached' })
  await undo.click()
  await row('/vms/default/made-elsewhere').waitFor()
}

/** useFlags enables a feature flag in the list, and evaluates it on its page. */
async function useFlags() {
  await ask(page, 'POST', '/v1/flags', { name: 'checkout', enabled: false, rules: [{ attributes: { appVersion: '2' } }, { percent: 50 }] })
  await go('/flags')
  await page.locator('main tr', { hasText: 'checkout' }).getByRole('button', { name: 'Enable' }).click()
  await page.getByRole('dialog').getByRole('button', { name: 'Enable', exact: true }).click()
  await page.locator('main tr', { hasText: 'checkout' }).getByText('Enabled').waitFor()
  await go('/flags/default/checkout')
  await page.getByLabel('Attributes').fill('appVersion=2')
  await button(page, 'Evaluate').click()
  await page.getByText('TARGETING_MATCH').waitFor()
}

/** useRecovery tests the failover of a plan, and looks at the preview of a real one. */
async function useRecovery() {
  const disks = [{ name: 'root', size_bytes: 1 << 24 }]
  await ask(page, 'POST', '/v1/vms', { name: 'till', cpus: 1, memory_bytes: 64 << 20, disks })
  await ask(page, 'POST', '/v1/recovery_plans', { name: 'shop', vms: ['till'], to: ['standby'] })
  await go('/recovery')
  await row('/recovery/default/shop').getByText('OK', { exact: true }).waitFor()
  await go('/recovery/default/shop')
  await button(page, 'Fail over').click()
  await page.getByRole('dialog').getByText('no writes are lost').waitFor()
  await page.keyboard.press('Escape')
  await button(page, 'Test').click()
  await page.getByRole('dialog').getByText('isolated clones').waitFor()
  await page.getByRole('dialog').getByRole('button', { name: 'Test', exact: true }).click()
  await page.locator('main tr:has(a[href^="/failovers/"])').getByText('Done', { exact: true }).waitFor()
}

/** useCost creates a budget, and looks at a tenant's prices. */
async function useCost() {
  await ask(page, 'POST', '/v1/price_books', { name: 'standard', currency: 'EUR', rates: [{ cpu_hour: '0.01' }] })
  await ask(page, 'POST', '/v1/tenants', { name: 'payer', price_book: 'standard' })
  await ask(page, 'POST', '/v1/vms?tenant=payer', { name: 'billed', cpus: 2, memory_bytes: 1 << 27, power: 'off' })
  await go('/cost/budgets')
  await page.getByRole('link', { name: 'New budget' }).click()
  await fillForm(page, 'budget', { tenant: 'payer', name: 'monthly', month: '50' })
  await page.keyboard.press('Enter')
  await page.waitForURL('**/objects/budget/payer/monthly')
  await go('/cost/budgets')
  await page.getByRole('meter', { name: 'payer/monthly' }).waitFor()
  await go('/cost/prices')
  await page.getByText('14.40 EUR').waitFor()
  await ask(page, 'POST', '/v1/tenants/payer/erase')
}

/** useAlerts acknowledges and silences an alert, and looks at the history of a node. */
async function useAlerts() {
  await ask(page, 'PUT', '/v1/monitoring_config/cluster', { name: 'cluster', evaluate_every_ns: 1e9 })
  await ask(page, 'POST', '/v1/alert_rules', { name: 'always', expr: 'label_replace(vector(1), "x", "<b>y</b>", "", "")' })
  await go('/alerts')
  const alert = page.locator('main tr', { hasText: 'x=<b>y</b>' })
  for (const [verb, state] of [['Acknowledge', 'acknowledged'], ['Silence', 'muted']]) {
    await alert.getByRole('button', { name: verb }).click()
    await page.getByRole('dialog').getByRole('button', { name: verb, exact: true }).click()
    await alert.getByText(state, { exact: true }).waitFor()
  }
  await go('/nodes/node1')
  await page.getByLabel('Range').selectOption('6h')
  await page.getByText('Still learning').waitFor()
}

/** useDevices creates a device pool from a device of the list. */
async function useDevices() {
  await go('/devices')
  await page.getByText('the host uses disk nvme0n1').first().waitFor()
  await page.locator('main tr', { hasText: 'Simulated dongle' }).first().getByRole('button').click()
  await page.getByLabel('Name', { exact: true }).fill('dongle')
  await button(page, 'Create').click()
  await page.locator('main tr', { hasText: 'usb-1-2' }).first().getByText('Free').waitFor()
}

/** seeApp installs an app of the catalog that the test has added, so that the tour finds its pages. */
async function seeApp() {
  await ask(page, 'POST', '/v1/catalogs/corp/update')
  await ask(page, 'POST', '/v1/apps/notes/install', { catalog: 'corp', app: 'wiki', variables: { password: 'db/root' } })
  await go('/apps/default/notes')
  await page.getByRole('heading', { name: 'Outputs' }).waitFor()
}

/** useCompliance creates a rule, applies its remedy and downloads a report. */
async function useCompliance() {
  await ask(page, 'POST', '/v1/vms', { name: 'audited', cpus: 1, memory_bytes: 1 << 26, power: 'off', labels: { scope: 'audit' } })
  await go('/new/compliance_rule')
  const rule = { vms: { scope: 'audit' }, require_labels: ['owner'], default_labels: { owner: 'ops' }, name: 'owned' }
  await fillForm(page, 'compliance_rule', rule)
  await button(page, 'Create').click()
  await page.locator('main tr', { hasText: 'audited' }).getByRole('button').click()
  await page.getByRole('dialog').getByRole('button', { name: 'Apply remedy' }).click()
  await page.getByText('No findings').waitFor()
  await go('/compliance/soc2')
  await page.locator('main tr', { hasText: 'CC5.2' }).getByText('passed').waitFor()
  await Promise.all([page.waitForEvent('download'), page.getByRole('link', { name: 'HTML' }).click()])
}

/** useLicenses installs a license by pasting it, and looks at a software license. */
async function useLicenses() {
  const { publicKey, privateKey } = generateKeyPairSync('ed25519')
  const { crv, kty, x } = publicKey.export({ format: 'jwk' })
  const kid = createHash('sha256').update(JSON.stringify({ crv, kty, x })).digest('base64url')
  const claims = { sub: 'default', jti: 'gold', exp: Math.floor(Date.now() / 1000) + 1e7, features: ['ha'], limits: { vms: 500 } }
  const signed = [{ alg: 'EdDSA', kid }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.')
  await ask(page, 'POST', '/v1/license_issuers', { name: 'provider', public_key: publicKey.export({ type: 'spki', format: 'pem' }) })
  await ask(page, 'POST', '/v1/software_licenses', { name: 'windows', vms: { os: 'windows' }, metric: 'host_core', owned: 16 })
  await go('/licenses')
  await button(page, 'Install license').click()
  await page.getByLabel('Token').fill(`${signed}.${sign(null, Buffer.from(signed), privateKey).toString('base64url')}`)
  await page.getByRole('dialog').locator('button[type=submit]').click()
  await page.getByRole('dialog').getByRole('button', { name: 'Install', exact: true }).click()
  await page.locator('main tr', { hasText: 'gold' }).getByText('active').waitFor()
  await page.getByRole('meter', { name: 'windows' }).waitFor()
}

/** useJobs runs a job, and follows the graph to the job that requires it. */
async function useJobs() {
  const action = { verb: 'start', vms: { matches: 'nothing' } }
  await ask(page, 'POST', '/v1/jobs', { name: 'first', host: { command: ['printf', '<b>%s</b>', 'grüß'] } })
  await ask(page, 'POST', '/v1/jobs', { name: 'second', requires: ['first'], action })
  await go('/jobs')
  await row('/jobs/default/first').waitFor()
  await go('/jobs/default/first')
  await button(page, 'Run now').click()
  await page.getByRole('dialog').getByRole('button', { name: 'Run now', exact: true }).click()
  await page.getByRole('button', { name: /Run 1.*Succeeded/ }).waitFor()
  await page.getByRole('log').getByText('<b>grüß</b>').waitFor()
  await page.locator('main a[href="/jobs/default/second"]').click()
  await page.getByRole('button', { name: /Run 1.*no node or VM matches/ }).waitFor()
}

/** useBackups backs a VM up on its tab, and restores a copy. */
async function useBackups() {
  const submit = (verb) => page.getByRole('dialog').getByRole('button', { name: verb, exact: true }).click()
  const recovery_keys = ['age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p']
  await ask(page, 'POST', '/v1/backup_stores', { name: 'vault', url: process.env.PANEL_BACKUPS, recovery_keys })
  await ask(page, 'POST', '/v1/backup_policies', { name: 'gold', vms: { tier: 'gold' }, store: 'vault', cron: '@daily', keep_daily: 7 })
  await go('/backup-stores/vault')
  await page.locator('main').getByText('Ready', { exact: true }).waitFor()
  const disks = [{ name: 'root', size_bytes: 16 << 20 }]
  await ask(page, 'POST', '/v1/vms', { name: 'ledger', cpus: 1, memory_bytes: 64 << 20, power: 'off', disks })
  await go('/vms/default/ledger/backups')
  await button(page, 'Back up now').click()
  await submit('Back up now')
  await page.getByText('ledger: Backed up.').first().waitFor()
  await page.locator('main a[href^="/backups/default/ledger-"]').click()
  await button(page, 'Restore').click()
  await submit('Restore')
  await page.waitForURL('**/vms/default/ledger-restored')
  await go('/backups')
  await page.locator('main').getByText('no policy covers it').first().waitFor()
}

/** seeRollout creates a host configuration, and watches it reach the nodes. */
async function seeRollout() {
  await ask(page, 'POST', '/v1/host_configs', { name: 'motd', files: [{ path: '/etc/motd', content: 'hello\n' }] })
  await go('/host-configs/motd')
  await page.locator('main').getByText('Complete', { exact: true }).first().waitFor()
  await ask(page, 'POST', '/v1/service_certificates', { name: 'web', names: ['{node}.web.test'], directory: '/etc/web' })
  await go('/tls/service/web')
  await page.locator('main').getByText('Valid', { exact: true }).first().waitFor()
}

/** seeProposal proposes a step as an API client, and reads it. */
async function seeProposal() {
  await ask(page, 'POST', '/v1/proposals', { kind: 'node', name: 'node2', summary: 'A fan failed.', steps: [{ name: 'cordon', verb: 'cordon' }] })
  await go('/runbooks/proposals')
  await page.locator('main a[href^="/proposal/client-"]').click()
  await page.getByText('A fan failed.').waitFor()
}

/** seePlugin enables a plugin whose file is missing, and reads why it failed. */
async function seePlugin() {
  await ask(page, 'POST', '/v1/plugins', { name: 'logbook', sha256: ['a'.repeat(64)] })
  await go('/plugins')
  await button(page, 'Enable').click()
  await page.getByRole('dialog').getByRole('button', { name: 'Enable', exact: true }).click()
  await page.locator('main').getByText('install the plugin on this node').first().waitFor()
}

/** editHostNetwork puts a NIC of a simulated host into a bridge. */
async function editHostNetwork() {
  await go('/host-networks/node2/edit')
  await button(page, 'Manage eth0').click()
  await button(page, 'Add bridge').click()
  await page.getByRole('checkbox', { name: 'eth0' }).check()
  await page.getByLabel('Addresses').fill('192.0.2.10/24')
  await page.getByText('bridge_ports eth0').waitFor()
  await button(page, 'Apply').click()
  await page.locator('main').getByText('Applied', { exact: true }).waitFor()
  await page.getByRole('cell', { name: '192.0.2.10/24' }).waitFor()
}

/** useTrash renames a VM, deletes it, and restores its disk from the trash. */
async function useTrash() {
  const submit = (verb) => page.getByRole('dialog').getByRole('button', { name: verb, exact: true }).click()
  const disks = [{ name: 'root', size_bytes: 16 << 20 }]
  await ask(page, 'POST', '/v1/vms', { name: 'notes', cpus: 1, memory_bytes: 64 << 20, power: 'off', disks })
  await go('/vms/default/notes')
  await button(page, 'More').click()
  await page.locator('main').getByText('Rename', { exact: true }).click()
  await page.getByLabel('New name').fill('diary')
  await submit('Rename')
  await page.waitForURL('**/vms/default/diary')
  await button(page, 'More').click()
  await page.locator('main').getByText('Delete', { exact: true }).click()
  await page.getByText('volume diary-root stays in the trash until').waitFor()
  await page.getByLabel('Type diary to confirm').fill('diary')
  await submit('Delete')
  await page.waitForURL('**/vms')
  await go('/trash')
  await page.locator('main tr', { hasText: 'diary-root' }).getByRole('button', { name: 'Restore' }).click()
  await submit('Restore')
  await page.locator('main tr', { hasText: 'diary-root' }).waitFor({ state: 'detached' })
  await go('/storage/volumes')
  await row('/volumes/default/diary-root').waitFor()
}

/** stopMany does the same to several VMs at once. */
async function stopMany() {
  const names = ['made-here', 'web']
  await go('/vms')
  for (const name of names) await page.getByLabel(`Select ${name}`, { exact: true }).check()
  await page.getByText('2 selected').waitFor()
  await button(page, 'Shut down').click()
  await confirm(page, 'Shut down')
  for (const name of names) await row(`/vms/default/${name}`).getByText('Stopped', { exact: true }).waitFor()
  await page.getByText('2 selected').waitFor({ state: 'detached' })
  await page.getByLabel('Select all shown').check()
  await button(page, 'Start').click()
  await confirm(page, 'Start')
  for (const name of names) await row(`/vms/default/${name}`).getByText('Running', { exact: true }).waitFor()
}

/** revertTo takes a VM back to what it was before somebody changed it. */
async function revertTo() {
  const path = '/v1/vms/made-here'
  const vm = await ask(page, 'GET', path)
  await ask(page, 'PUT', path, { ...(await vm.json()), description: 'a mistake' }, { 'If-Match': vm.headers().etag })
  await go('/vms/default/made-here/history')
  await page.locator('ins', { hasText: 'a mistake' }).waitFor()
  await button(page, 'Revert to this version').first().click()
  await confirm(page, 'Revert to this version')
  await page.locator('.toast', { hasText: 'Reverted made-here.' }).waitFor()
  const { description } = await (await ask(page, 'GET', path)).json()
  if (description) throw new Error(`it still says ${description}`)
}

/** changeTogether changes a network while others do: nothing of theirs is overwritten, and nothing taken back unasked. */
async function changeTogether() {
  const path = '/v1/networks/lan'
  const theirs = async (description) => {
    const lan = await ask(page, 'GET', path)
    await ask(page, 'PUT', path, { ...(await lan.json()), description }, { 'If-Match': lan.headers().etag })
  }
  const mine = async () => {
    await go('/edit/network/default/lan')
    await page.getByLabel('Description', { exact: true }).fill('by me')
  }
  faults.deaf = true // the API refuses what comes too late
  await mine()
  await theirs('by others')
  await page.getByText('You both changed: description.').waitFor()
  await go('/networks')
  await page.locator('main td', { hasText: 'by others' }).waitFor()
  await mine()
  await button(page, 'Save').click()
  const undo = page.locator('.toast', { hasText: 'Saved lan.' }).getByRole('button', { name: 'Undo' })
  await undo.focus()
  await theirs('by others again')
  await undo.click()
  await page.getByText('Changed again since: lan.').waitFor()
  await page.keyboard.press('Escape')
  await page.getByRole('dialog').waitFor({ state: 'detached' })
  faults.deaf = false
  const { description } = await (await ask(page, 'GET', path)).json()
  if (description !== 'by others again') throw new Error(`it says ${description}`)
}

/** changeDevices gives a VM a disk and a network, pulls the cable, and takes all of it away again. */
async function changeDevices() {
  const vm = '/vms/default/made-here'
  const dialog = page.getByRole('dialog')
  await go(`${vm}/disks`)
  await button(page, 'Add disk').click()
  await dialog.getByLabel('Size', { exact: true }).fill('1 MiB')
  await dialog.getByText('debvisor vm disk attach made-here data --size 1MiB').waitFor({ state: 'attached' })
  await confirm(page, 'Add disk')
  await button(page, 'Delete data').click()
  await dialog.getByLabel('Type data to confirm').fill('data')
  await confirm(page, 'Delete')
  await button(page, 'Delete data').waitFor({ state: 'detached' })
  await go(`${vm}/networks`)
  await button(page, 'Add interface').click()
  await dialog.getByLabel('Network').selectOption('lan')
  await confirm(page, 'Add interface')
  await button(page, 'Edit lan').click()
  await dialog.getByLabel('Link state').selectOption('down')
  await dialog.getByRole('checkbox', { name: 'public' }).check()
  await dialog.getByText('--firewall public').waitFor({ state: 'attached' })
  await confirm(page, 'Save')
  await page.locator('main td').getByText('public', { exact: true }).waitFor()
  await page.locator('main td').getByText('down', { exact: true }).waitFor()
  await button(page, 'Detach lan').click()
  await confirm(page, 'Detach')
  await page.getByText('This VM has no network interfaces.').waitFor()
}

/** seeCluster finds on the first page how the cluster is, and what its nodes do. */
async function seeCluster() {
  await go('/')
  await page.getByRole('status').getByRole('link').waitFor()
  for (const title of ['Needs attention', 'Nodes', 'High availability', 'Running tasks', 'Recent changes']) await page.getByRole('heading', { name: title, exact: true }).waitFor()
  await page.getByRole('meter', { name: 'CPU', exact: true }).waitFor()
  await page.locator('main li', { hasText: 'VM made-here' }).first().waitFor()
}

/** goOffline is without a network for a while: the page says so, keeps what is typed, and learns later what it has missed. */
async function goOffline() {
  await go('/vms/new')
  await page.getByLabel('Name', { exact: true }).fill('half-typed')
  faults.deaf = true
  await page.context().setOffline(true)
  await page.getByText('This node is unreachable').waitFor()
  await page.getByText('Showing the last known state').waitFor()
  await ask(page, 'POST', '/v1/vms', { name: 'made-meanwhile', cpus: 1, memory_bytes: 64 << 20, power: 'off' })
  await page.context().setOffline(false)
  await page.getByRole('status').getByRole('link').waitFor()
  faults.deaf = false
  if ((await page.getByLabel('Name', { exact: true }).inputValue()) !== 'half-typed') throw new Error('what was typed is gone')
  await go('/vms')
  await row('/vms/default/made-meanwhile').waitFor()
}

/** readNotices opens what the cluster has to tell, which is read then. */
async function readNotices() {
  await page.getByRole('button', { name: /^Notifications: \d+ new$/ }).click()
  await page.getByText('the snapshot of vm default/web completed').waitFor()
  await page.screenshot({ path: join(shots, 'notifications.png'), timeout: patience })
  await page.keyboard.press('Escape')
  await button(page, 'Notifications').waitFor()
}

/** keepView saves a view of a table, which another browser of the same person has as well. */
async function keepView() {
  await go('/vms?q=made')
  await button(page, 'Views').click()
  await page.getByLabel('View name').fill('Made today')
  const kept = page.waitForResponse((response) => response.request().method() === 'PUT' && response.url().endsWith('/v1/preferences') && response.ok())
  await button(page, 'Save view').click()
  await kept
  const there = await open(browser)
  await signInWithKey(there)
  await there.getByRole('link', { name: 'VMs', exact: true }).click()
  await there.getByRole('button', { name: 'Views', exact: true }).click()
  await there.getByRole('link', { name: 'Made today' }).waitFor()
  await there.context().close()
}

/** patterns are the paths of all pages that the panel declares, in its order. */
function patterns() {
  const pages = join(web, 'src/pages')
  const areas = readdirSync(pages, { recursive: true }).filter((file) => file.endsWith('/area.ts'))
  return areas.flatMap((area) => [...readFileSync(join(pages, area), 'utf8').matchAll(/\bpath: '([^']+)'/g)].map((found) => found[1]))
}

/** match is the tab that a path names on the page of a pattern, '' for the first; undefined: it is no path of that page. */
function match(pattern, path) {
  const [want, have] = [pattern, path].map((one) => one.split('/').filter(Boolean))
  if (have.length > want.length) return undefined
  const fits = want.every((part, i) => (have[i] === undefined ? part.endsWith('?') : part.startsWith(':') || part === have[i]))
  return fits ? (want.at(-1) === ':tab?' ? (have[want.length - 1] ?? '') : '') : undefined
}

/** visitAll sees every page once, and every tab of it: those without names in their path at once, the others as soon as a link leads there. */
async function visitAll() {
  const declared = patterns()
  const seen = new Set()
  const visited = new Set()
  const queue = []
  const offer = (path) => {
    const pattern = declared.find((one) => match(one, path) !== undefined)
    const id = `${pattern} ${pattern && match(pattern, path)}`
    if (!pattern) faults.add(path, 'a link leads to no page')
    else if (!seen.has(id)) queue.push({ path, pattern })
    seen.add(id)
  }
  for (const pattern of declared) if (!pattern.replace(/\/:tab\?$/, '').includes(':')) offer(pattern.replace(/\/:tab\?$/, ''))
  for (let next = queue.shift(); next; next = queue.shift()) {
    visited.add(next.pattern)
    await go(next.path)
    await look(next.path)
    const links = await page.locator('a[href^="/"]').evaluateAll((all) => all.map((one) => new URL(one.getAttribute('href'), location.href).pathname))
    for (const link of links) if (!link.startsWith('/v1/')) offer(link)
  }
  for (const pattern of declared) if (!visited.has(pattern)) faults.add(pattern, 'no link leads there')
  return seen.size
}

/** look sees a page in all sizes and colours. */
async function look(path) {
  for (const { name: look, width, height, colorScheme, rules } of looks) {
    await page.setViewportSize({ width, height })
    await page.emulateMedia({ colorScheme })
    await page.locator(`html[data-theme=${colorScheme}]`).waitFor()
    await faults.painted()
    const found = await page.evaluate((values) => window.axe.run(document, { runOnly: values, resultTypes: ['violations'] }), rules)
    for (const { id, impact, help, nodes } of found.violations) {
      if (falseAlarms[id] && (await page.evaluate(falseAlarms[id], nodes.map(({ target }) => target[0])))) continue
      if (impact === 'serious' || impact === 'critical') faults.add(`${path} ${look}`, `${id}: ${help}: ${nodes.slice(0, 3).map((node) => `${node.html.slice(0, 160)} ${node.failureSummary?.split('\n')[1]?.trim() ?? ''}`).join(' | ')}`)
    }
    // After the rules, which take a while: a picture that is taken at once may show the colours from before.
    await page.screenshot({ path: join(shots, `${path.slice(1).replaceAll('/', '-') || 'overview'}.${look}.png`), timeout: patience })
    const over = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth)
    if (over > 0) faults.add(`${path} ${look}`, `the page is ${over} pixels wider than the window`)
  }
  await page.setViewportSize(looks[0])
}

/** loseNode kills the node that serves the pages: they go on at another one, and who is signed in stays so. */
async function loseNode(others) {
  await go('/vms?q=made')
  faults.deaf = true
  process.kill(nodes[new URL(home).host], 'SIGKILL')
  await Promise.all([page, ...others].map(async (one) => {
    const path = new URL(one.url()).pathname
    await one.waitForURL((url) => url.host !== new URL(home).host && url.pathname === path)
    await one.getByText('You are now connected to').waitFor()
    await one.locator('#page h1').waitFor()
  }))
  faults.deaf = false
  await row('/vms/default/made-here').waitFor()
}

/** loseQuorum leaves one node, which can change nothing: the page says so, and shows what it has. */
async function loseQuorum() {
  await go('/vms?q=made')
  faults.deaf = true
  for (const [address, pid] of Object.entries(nodes)) if (address !== new URL(home).host && address !== new URL(page.url()).host) process.kill(pid, 'SIGKILL')
  await page.getByText('Read-only: no quorum').waitFor()
  await page.getByText('nothing can be changed until the nodes are back').waitFor()
  await row('/vms/default/made-here').waitFor()
  await follow(page, '/vms/default/made-here')
  await page.getByRole('button', { name: /^Shut down.*without quorum/, disabled: true }).waitFor()
  await page.screenshot({ path: join(shots, 'no-quorum.png'), timeout: patience })
}

async function signOut(page) {
  await follow(page, '/')
  await button(page, 'Account').click()
  await page.getByText('Sign out', { exact: true }).click()
  await button(page, 'Sign in').waitFor()
}

try {
  const began = Date.now()
  const failuresMax = 12 // steps that may fail before the run ends
  let failures = 0
  const step = async (what, work) => {
    const result = await work().catch(async (cause) => {
      if (++failures > failuresMax) throw cause
      faults.deaf = false
      faults.add(page.url(), cause.stack)
      await page.screenshot({ path: join(shots, `failed-${failures}.png`) })
      await page.keyboard.press('Escape')
      return 'FAILED'
    })
    console.log(`${((Date.now() - began) / 1000).toFixed(1)} s: ${what}${result ? `: ${result}` : ''}`)
  }
  await step('signed in', () => signInWithKey(page))
  await step('had one stream for all tabs', () => shareStream(browser))
  await step('made a VM, and it runs', makeVM)
  await step('saw what it does', () => seeFigures(page, '/vms/default/made-here'))
  await step('moved it, and kept its console', () => keepConsole(page, '/vms/default/made-here', ['hello', 'read: hello'], ['again', 'read: again']))
  await step('saw how far a move was, and cancelled it', () => cancelMove(page, '/vms/default/made-here'))
  await step('went back to a snapshot', () => goBack(page, '/vms/default/made-here'))
  await step('saw what the API made', seeOthersWork)
  await step('deleted it, and took that back', deleteAndUndo)
  await step('saw a rollout to the hosts', seeRollout)
  await step('saw why a plugin failed', seePlugin)
  await step('read a proposal', seeProposal)
  await step('changed the network of a host', editHostNetwork)
  await step('ran a job', useJobs)
  await step('backed a VM up, and restored a copy', useBackups)
  await step('tested a failover to another region', useRecovery)
  await step('enabled and evaluated a feature flag', useFlags)
  await step('acknowledged and silenced an alert', useAlerts)
  await step('created a budget', useCost)
  await step('installed a license', useLicenses)
  await step('created a compliance rule and read a report', useCompliance)
  await step('created a device pool', useDevices)
  await step('renamed a VM, and restored its disk from the trash', useTrash)
  await step('stopped and started two VMs at once', stopMany)
  await step('went back to what a VM was before', revertTo)
  await step('changed a network while others did', changeTogether)
  await step('changed its disks and networks', changeDevices)
  await step('saw how the cluster is', seeCluster)
  await step('was offline for a while', goOffline)
  await step('read what is new', readNotices)
  await step('found a view again in another browser', keepView)
  await step('did without a mouse', () => byKeyboard(page))
  let ada
  await step('came with a password and a second factor', async () => void (ada = await adaComes(browser)))
  await step('lost a right on an open page', () => loseRight(ada))
  await step('tried out what may be done', () => tryOut(page))
  await step('changed a key', () => changeKey(page))
  await step('took a role out of a tenant', () => narrowRole(page))
  await step('emptied a node', () => emptyNode(page))
  await step('declared a management board, and had it reset the machine', () => declareBoard(page))
  await step('read in words what became of a node', () => seeWhy(page))
  await step('let a node join', () => letNodeJoin(page))
  await step('installed an app', seeApp)
  await step('searched and verified the journal', () => audit(page))
  await step('worked in a tenant, and ended a session of their own', () => kimComes(browser))
  await step('came from a provider', () => comeFromProvider(browser))
  await page.evaluate(axe)
  await step('pages and tabs seen', visitAll)
  await step('went on at another node', () => loseNode([ada]))
  await step('signed out', () => signOut(ada))
  await step('was told that nothing can be changed', loseQuorum)
} catch (cause) {
  faults.deaf = false
  faults.add(page.url(), cause.stack)
  for (const [i, one] of browser.contexts().flatMap((context) => context.pages()).entries()) await one.screenshot({ path: join(shots, `failed-${i}.png`), timeout: patience }).catch(() => {})
}
await browser.close()
for (const [what, where] of faults.all) console.log(`FAULT ${where}: ${what}`)
process.exitCode = faults.all.size ? 1 : 0
