// The copies of a VM, and its recovery: node copies.mjs, with the settings that copies_test.go gives it.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { inspect as inspectPage, laptop, watch } from './faults.mjs'
import { button, go, launch, open, require, shots, signInWithKey } from './parts.mjs'

const browser = await launch()
const page = await open(browser, { viewport: laptop })
await signInWithKey(page)
await page.evaluate(readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8'))
const faults = watch(page)

const main = page.locator('main')
const dialog = page.getByRole('dialog')
const inspect = (name) => inspectPage(page, faults, join(shots, name))

try {
  await go(page, '/vms/default/db/copies')
  await main.getByText(/cannot read disk root/).waitFor()
  await main.getByRole('link', { name: 'Backup nightly' }).waitFor()
  await inspect('lost')
  await button(main, 'Recover').click()
  await dialog.getByText(/gets disk root from the standby/).waitFor()
  await dialog.getByText(/different ages/).waitFor()
  await inspect('plan')
  await button(dialog, 'Recover').click()
  await dialog.waitFor({ state: 'hidden' })
  await main.getByText(/cannot read disk root/).waitFor({ state: 'hidden' })
  await go(page, '/storage/unowned')
  await main.getByText('replaced by a recovery').waitFor()
  await inspect('unowned')
} catch (cause) {
  faults.add(page.url(), cause.stack)
  await page.screenshot({ path: join(shots, 'failed.png') })
}
await browser.close()
for (const [what, where] of faults.all) console.log(`FAULT ${where}: ${what}`)
process.exitCode = faults.all.size ? 1 : 0
