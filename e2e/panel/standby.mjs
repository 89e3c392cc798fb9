// A standby: node standby.mjs, with the settings that standby_test.go gives it.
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
const section = (title) => page.locator('summary', { hasText: title }).click()
const inspect = (name) => inspectPage(page, faults, join(shots, name))

async function add() {
  await go(page, '/vms/default/db/edit')
  await section('Standby on another node')
  await field('Standby').selectOption('on')
  await field('Wait before failover').fill('0s')
  await main.getByText(/each disk twice/).waitFor()
  await inspect('form')
  await button(page, 'Save').click()
  await main.getByText('Ready', { exact: true }).waitFor()
  await main.getByText(/wait 0 s/).waitFor()
}

async function run(verb, text) {
  const dialog = page.getByRole('dialog')
  await button(main, verb).click()
  await dialog.getByText(text).waitFor()
  await inspect(verb.toLowerCase())
  await button(dialog, verb).click()
  await dialog.waitFor({ state: 'hidden' })
}

try {
  await add()
  await run('Sync', /latest writes/)
  await run('Promote', /shuts down/)
  await main.getByText('Last promotion').waitFor()
  await main.getByText('Ready', { exact: true }).waitFor()
  await inspect('vm')
  await go(page, '/storage/volumes')
  await main.getByText('(standby)').waitFor()
  await inspect('volumes')
} catch (cause) {
  faults.add(page.url(), cause.stack)
  await page.screenshot({ path: join(shots, 'failed.png') })
}
await browser.close()
for (const [what, where] of faults.all) console.log(`FAULT ${where}: ${what}`)
process.exitCode = faults.all.size ? 1 : 0
