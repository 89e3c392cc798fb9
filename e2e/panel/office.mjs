// Servers on a private network: node office.mjs, with the settings that office_test.go gives it.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { laptop } from './faults.mjs'
import { button, go, launch, open, shots, signInWithKey } from './parts.mjs'

const webhook = createServer((_, response) => response.end()).listen(0, process.env.OFFICE_IP)
await once(webhook, 'listening')
const address = `${process.env.OFFICE_IP}:${webhook.address().port}`
const browser = await launch()
const page = await open(browser, { viewport: laptop })
const main = page.locator('main')
const click = (text) => button(main, text).and(page.locator(':not([aria-disabled])')).click()

async function shows(text, screenshot) {
  await page.getByText(text).first().waitFor()
  await page.screenshot({ path: join(shots, `${screenshot}.png`) })
}

try {
  await signInWithKey(page)
  await go(page, '/setup/alerts')
  await main.getByLabel('Send alerts by').selectOption('webhook')
  await main.getByLabel(/^URL/).fill(`http://${address}/hook`)
  await main.getByLabel(/^Name/).fill('ops')
  await shows('will refuse', 'plan')
  await click('Create receiver')
  await click('Send a test message')
  await click('Allow a private server')
  await main.getByLabel('Allow HTTP').check()
  await shows('Planned changes', 'allow')
  await click('Allow')
  await click('Send a test message')
  await click('The message arrived')
  await go(page, '/destinations')
  await shows(address, 'destinations')

  // The condition of a blocked directory leads to its destination.
  await go(page, '/')
  await button(main.locator('li', { hasText: 'External service failed' }), 'How to fix').click()
  const allow = page.getByRole('dialog').getByRole('link', { name: /^Allow the server/ })
  await shows('create a destination', 'advice')
  await go(page, await allow.getAttribute('href'))
  assert.equal(await main.getByLabel(/^Address/).inputValue(), `${process.env.OFFICE_IP}:636`)

  await go(page, '/sso')
  await click('Test connection')
  await shows('address: failed', 'test')
  await page.goto('/v1/oidc/corp/login')
  await page.getByRole('link', { name: 'Back to the sign-in page' }).waitFor()
  await shows('a private address', 'sign-in')
} catch (cause) {
  await page.screenshot({ path: join(shots, 'failed.png') })
  throw cause
} finally {
  await browser.close()
  webhook.close()
}
