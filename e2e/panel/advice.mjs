// The button for the advice of a condition: node advice.mjs, with the settings that advice_test.go gives it.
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
  await go(page, '/')
  await page.getByRole('status').getByText('Failover is disabled').waitFor()
  await button(main, 'Details of Failover is disabled').click()
  await main.getByText(/Finish the work for which failover was disabled/).waitFor()
  await inspect('advice')
  await button(main, 'Enable failover').click()
  await dialog.getByText(/a new switch/).first().waitFor()
  await inspect('plan')
  await button(dialog, 'Enable failover').click()
  await dialog.waitFor({ state: 'hidden' })
  await button(main, 'Enable failover').waitFor({ state: 'hidden' })

  await go(page, '/nodes/node3')
  await button(page, 'More').click()
  faults.deaf = true // the plan is refused with status 409
  await page.getByRole('button', { name: /^Remove/ }).click()
  const refusal = dialog.getByRole('alert')
  await refusal.waitFor()
  faults.deaf = false
  if ((await refusal.innerText()).includes('--force')) faults.add(page.url(), 'the refusal advises a flag')
  await refusal.getByRole('link', { name: /^Open ledger/ }).waitFor()
  await inspect('override')
  await refusal.getByRole('button', { name: /Remove even if/ }).click()
  await dialog.getByRole('checkbox', { checked: true }).waitFor()
  await dialog.getByText(/ledger/).first().waitFor()
  await refusal.waitFor({ state: 'hidden' })
} catch (cause) {
  faults.add(page.url(), cause.stack)
  await page.screenshot({ path: join(shots, 'failed.png') })
}
await browser.close()
for (const [what, where] of faults.all) console.log(`FAULT ${where}: ${what}`)
process.exitCode = faults.all.size ? 1 : 0
