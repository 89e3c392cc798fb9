// An uploaded certificate, and a join token with a longer life: node certificate.mjs, with the settings of certificate_test.go.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { inspect as inspectPage, laptop, watch } from './faults.mjs'
import { button, confirm, go, launch, open, require, shots, signInWithKey } from './parts.mjs'

const browser = await launch()
const page = await open(browser, { viewport: laptop })
await signInWithKey(page)
await page.evaluate(readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8'))
const faults = watch(page)

const main = page.locator('main')
const dialog = page.getByRole('dialog')
const inspect = (name) => inspectPage(page, faults, join(shots, name))
const choose = (label, file) => dialog.getByLabel(label, { exact: true }).setInputFiles(join(process.env.PANEL_FILES, file))

await go(page, '/tls')
await button(main, 'Upload certificate').click()
await choose('Certificate', 'own.pem')
await choose('Private key', 'other.key')
faults.deaf = true
await confirm(page, 'Continue')
await dialog.getByText(/does not match/).waitFor()
await faults.settled()
faults.deaf = false
await inspect('refused')
await choose('Private key', 'own.key')
await confirm(page, 'Continue')
await button(dialog, 'Upload').waitFor()
if ((await dialog.textContent()).includes(btoa('-----BEGIN P'))) throw new Error('the plan shows the private key')
await inspect('plan')
await confirm(page, 'Upload')
await main.getByText('cloud.example.com').waitFor()
await inspect('uploaded')
await button(main, 'Delete uploaded certificate').click()
await confirm(page, 'Delete')
await main.getByText('No certificates yet.').waitFor()

await go(page, '/nodes')
await button(main, 'Add node').click()
await dialog.getByLabel('Valid for').selectOption('4 hours')
await inspect('token-ttl')
const request = page.waitForRequest(/join_tokens$/)
await confirm(page, 'Create token')
const { ttl_ns } = (await request).postDataJSON()
if (ttl_ns !== 4 * 3600e9) throw new Error(`asks for a TTL of ${ttl_ns} ns`)
await dialog.getByText('systemctl enable --now debvisor').waitFor()
await inspect('token')

await browser.close()
for (const [what, where] of faults.all) console.log(`FAULT ${where}: ${what}`)
process.exitCode = faults.all.size ? 1 : 0
