// A mixed cluster: node xen.mjs, with the settings that xen_test.go gives it.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { inspect as inspectPage, laptop, watch } from './faults.mjs'
import { ask, button, go, launch, open, require, shots, signInWithKey } from './parts.mjs'

const browser = await launch()
const page = await open(browser, { viewport: laptop })
await signInWithKey(page)
await page.evaluate(readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8'))
const faults = watch(page)

const main = page.locator('main')
const field = (label) => main.getByLabel(label, { exact: true })
const section = (title) => page.locator('summary', { hasText: title }).click()
const reaches = (state) => page.locator('main header').getByText(state, { exact: true }).waitFor()
const inspect = (name) => inspectPage(page, faults, join(shots, name))

async function create() {
  await go(page, '/vms/new')
  await field('Name').fill('mail')
  await field('Network').selectOption('')
  await section('Hypervisor')
  await field('Hypervisor').selectOption('xen')
  await field('Xen mode').selectOption('pvh')
  await section('Firmware and devices')
  await main.getByText("Not available on Xen: libvirt's Xen driver has no TPM").waitFor()
  await main.getByText('Show as a configuration file').click()
  await main.getByText(/xen_mode += "pvh"/).waitFor()
  await inspect('create')
  await button(page, 'Create').click()
  await reaches('Running')
  await main.getByText('Xen, PVH').waitFor()
  await inspect('vm')
}

async function move() {
  await ask(page, 'POST', '/v1/vms/mail/stop', {})
  await reaches('Stopped')
  await go(page, '/vms/default/mail/edit')
  await section('Hypervisor')
  await field('Hypervisor').selectOption('kvm')
  await main.getByText(/changes from a Xen PV disk/).waitFor()
  await inspect('move')
  await button(page, 'Save').click()
  await page.waitForURL('**/vms/default/mail')
  await main.getByRole('link', { name: 'node1' }).first().waitFor()
}

try {
  await create()
  await move()
  await go(page, '/nodes/node2')
  await main.getByText('Reserved for dom0').waitFor()
  await inspect('node')
} catch (cause) {
  faults.add(page.url(), cause.stack)
  await page.screenshot({ path: join(shots, 'failed.png') })
}
await browser.close()
for (const [what, where] of faults.all) console.log(`FAULT ${where}: ${what}`)
process.exitCode = faults.all.size ? 1 : 0
