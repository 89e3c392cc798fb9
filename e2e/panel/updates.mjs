// A rolling update: node updates.mjs, with the settings that updates_test.go gives it.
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
const field = (label) => main.getByLabel(label, { exact: true })
const inspect = (name) => inspectPage(page, faults, join(shots, name))

async function start() {
  await button(page, 'Start update').click()
  await page.getByRole('dialog').getByText('debvisor node update').waitFor({ state: 'attached' })
  await inspect('confirm')
  await page.getByRole('dialog').getByRole('button', { name: 'Start update' }).click()
}

try {
  await go(page, '/nodes')
  await main.getByText('3 (1 security)').nth(2).waitFor()
  await inspect('nodes')
  await go(page, '/nodes/node2/updates')
  await main.getByText('simulated-kernel').waitFor()
  await inspect('packages')

  await go(page, '/updates')
  await button(page, 'Plan update').click()
  await main.getByText(/Blocked: node2.*pinned/).waitFor()
  await field('VMs that cannot migrate').selectOption('shutdown')
  await field('Check command').fill('false')
  await button(page, 'Plan update').click()
  await main.getByText('default/pinned', { exact: true }).waitFor()
  await inspect('plan')
  await start()
  await main.getByText('the simulated check failed').waitFor()
  await inspect('failed-check')

  await field('Check command').fill('')
  await button(page, 'Plan update').click()
  await start()
  await main.getByText('Update in progress').waitFor()
  await page.screenshot({ path: join(shots, 'progress.png') })
  await main.getByText(/^Updated /).nth(2).waitFor()
  await inspect('done')
} catch (cause) {
  faults.add(page.url(), cause.stack)
  await page.screenshot({ path: join(shots, 'failed.png') })
}
await browser.close()
for (const [what, where] of faults.all) console.log(`FAULT ${where}: ${what}`)
process.exitCode = faults.all.size ? 1 : 0
