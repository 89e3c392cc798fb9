// Catalogs, apps and vulnerability scores: node marketplace.mjs, with the settings that marketplace_test.go gives it.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { inspect as inspectPage, laptop, watch } from './faults.mjs'
import { fillForm } from './formsfill.mjs'
import { ask, button, confirm, go, launch, open, require, shots, signInWithKey } from './parts.mjs'
import { choose, enter } from './people.mjs'

const { PANEL_MIRROR, PANEL_FILES, PANEL_PUBLISHER } = process.env
const cve = 'CVE-2026-1000'

const browser = await launch()
const page = await open(browser, { viewport: laptop })
await signInWithKey(page)
await page.evaluate(readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8'))
const faults = watch(page)

const dialog = page.getByRole('dialog')
const inspect = (name) => inspectPage(page, faults, join(shots, name))
const row = (name, on = page) => on.getByRole('row', { name }).first().waitFor()
const follow = (name) => page.locator('main').getByRole('link', { name, exact: true }).first().click()
const sees = (text) => page.locator('main').getByText(text).first().waitFor()
const read = async (path) => (await ask(page, 'GET', path)).json()

async function save(path, kind, values) {
  await go(page, path)
  await fillForm(page, kind, values)
  await inspect(`form-${kind}`)
  await page.locator('form[data-draft] [type=submit]').press('Enter')
  await page.locator('form[data-draft]').waitFor({ state: 'detached' })
}

/** refused runs a step whose request must fail with a message. */
async function refused(step, message) {
  faults.deaf = true
  await step()
  await page.getByRole('alert').filter({ hasText: message }).first().waitFor()
  await faults.settled()
  faults.deaf = false
}

async function updateFeed() {
  await go(page, '/vulnerabilities')
  await row(/node1.*Unknown/)
  assert.equal(await page.locator('main .state.good').count(), 0)
  const last = await page.getByRole('link', { name: 'Help' }).boundingBox()
  assert.ok(last.y + 2 * last.height <= laptop.height, 'the sidebar fits with its longest group open')
  await inspect('no-feed')
  const mirrors = { osv_url: PANEL_MIRROR, kev_url: `${PANEL_MIRROR}/kev.json` }
  await save('/edit/vuln_config/-/cluster', 'vuln_config', { distributions: ['debian'], ...mirrors })
  const { osv_url, kev_url } = await read('/v1/vuln_config/cluster')
  assert.deepEqual({ osv_url, kev_url }, mirrors) // the update must not reach the internet
  await go(page, '/vulnerabilities/feed')
  await button(page, 'Update feed').click()
  await confirm(page, 'Update feed')
  await dialog.waitFor({ state: 'detached' })
  await row(/debian/)
  await inspect('feed')
}

async function importCatalog() {
  await save('/new/catalog', 'catalog', { keys: [PANEL_PUBLISHER], name: 'corp' })
  await go(page, '/apps/catalogs')
  await row(/corp.*Unusable/)
  await button(page, 'Import an index into corp').click()
  await dialog.getByLabel('Signature').setInputFiles(join(PANEL_FILES, '1.json.minisig'))
  await dialog.getByLabel('Index (').setInputFiles(join(PANEL_FILES, '2.json'))
  await refused(() => confirm(page, 'Import'), /signature/)
  await inspect('import')
  await dialog.getByLabel('Index (').setInputFiles(join(PANEL_FILES, '1.json'))
  await confirm(page, 'Import')
  await row(/corp.*Ready/)
  await inspect('catalogs')
}

async function install() {
  await save('/new/compliance_rule', 'compliance_rule', { max_score: 9, enforce: 'refuse', all_vms: true, name: 'safe' })
  await go(page, '/apps/marketplace')
  await inspect('marketplace')
  await follow('wiki')
  await page.getByLabel('Name', { exact: true }).fill('docs')
  await sees('fill in: password')
  await page.getByLabel('password').selectOption(' secret')
  await dialog.getByLabel('Name').fill('wiki')
  await dialog.getByLabel('Value').fill('not in any plan')
  await dialog.getByLabel('Name').press('Enter')
  await confirm(page, 'New secret')
  await row(/Not downloaded.*Unknown/)
  await refused(() => page.getByLabel('cpus').fill('5'), 'Use at most 4 vCPUs')
  await page.getByLabel('cpus').fill('2')
  await row(/Not downloaded.*Unknown/)
  await inspect('install-blocked')
  await button(page, 'Download and scan images').click()
  await row(/Ready.*8\.0 high/)
  await sees(/EUR/)
  await inspect('install')
  await button(page, 'Install').click()
  await row(/Running/)
  await sees('https://docs.example.org')
  assert.deepEqual((await read('/v1/apps/docs')).variables, { cpus: '2', password: 'wiki' })
  await inspect('app')
}

async function findCVE() {
  await follow('docs')
  await follow('Vulnerabilities')
  await button(page, 'Scan now').click()
  await row(/openssl.*3\.5\.2-1.*8\.0 high/)
  await inspect('report')
  const [download] = await Promise.all([page.waitForEvent('download'), button(page, 'Download SBOM').click()])
  assert.equal(JSON.parse(readFileSync(await download.path(), 'utf8')).bomFormat, 'CycloneDX')
  await go(page, '/vulnerabilities')
  await page.getByLabel('CVE or advisory ID').fill(` ${cve.toLowerCase()}`)
  await button(page, 'Find affected').click()
  await row(/docs.*openssl/)
  await row(/stopped.*Unknown/)
  await inspect('search')
}

async function actAsDeveloper() {
  const kim = await open(browser, { viewport: laptop })
  await enter(kim, undefined, 'kim')
  await choose(kim)
  await kim.locator('#page h1').waitFor()
  const own = watch(kim)
  for (const [path, text] of [['/apps/marketplace', /wiki/], ['/vulnerabilities', /8\.0/]]) {
    await go(kim, path)
    await row(text, kim)
  }
  assert.equal(await kim.getByRole('row', { name: /node1/ }).count(), 0)
  await kim.getByRole('link', { name: 'Feed', exact: true }).waitFor({ state: 'detached' })
  await own.settled()
  assert.deepEqual([...own.all], [])
  await kim.context().close()
}

async function upgradeAndRemove() {
  const volume = (await read('/v1/volumes/docs-data')).id
  await ask(page, 'PUT', '/v1/catalogs/corp', { ...(await read('/v1/catalogs/corp')), url: `${PANEL_MIRROR}/2.json` })
  await go(page, '/apps/catalogs')
  await button(page, 'Update corp').click()
  await page.locator('.toast', { hasText: 'serial 2' }).waitFor()
  await follow('Installed')
  await row(/docs.*2\.0\.0 is available/)
  await inspect('installed')
  await follow('docs')
  await follow('Upgrade')
  await page.getByLabel('cpus').fill('1')
  await button(page, 'Download and scan images').click()
  await row(/Ready.*none to fix/)
  await inspect('upgrade')
  await button(page, 'Upgrade').click()
  await page.locator('dd', { hasText: '2.0.0' }).waitFor()
  await row(/Running/)
  assert.deepEqual((await read('/v1/apps/docs')).variables, { password: 'wiki' })
  await follow('Remove')
  await button(page, 'Remove').waitFor()
  await inspect('remove')
  await button(page, 'Remove').click()
  await sees('No apps are installed')
  assert.equal((await read('/v1/volumes/docs-data')).id, volume)
}

try {
  for (const step of [updateFeed, importCatalog, install, findCVE, upgradeAndRemove, actAsDeveloper]) await step()
  await go(page, '/')
  await inspect('changes')
} catch (cause) {
  faults.add(page.url(), cause.stack)
  await page.screenshot({ path: join(shots, 'failed.png'), fullPage: true })
}
await browser.close()
for (const [what, where] of faults.all) console.log(`FAULT ${where}: ${what}`)
process.exitCode = faults.all.size ? 1 : 0
