// The browser of the tests of forms, and their common steps.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { ask, go, launch, open, require, shots, signInWithKey } from './parts.mjs'

const wide = { width: 1440, height: 900 }
const looks = [
  { viewport: { width: 390, height: 844 }, colorScheme: 'dark', runOnly: ['color-contrast', 'target-size'] },
  { viewport: wide, colorScheme: 'light', runOnly: ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa'] },
]

export const browser = await launch()
export const page = await open(browser, { viewport: wide, timezoneId: 'UTC' })
const faults = []
page.on('pageerror', (error) => faults.push(`${page.url()}: ${error.stack}`))

export const read = async (path) => (await ask(page, 'GET', path)).json()
export const label = (text) => page.getByLabel(text, { exact: true })

/** visit leaves the current page first, so that nothing of it is mistaken for the next one. */
export async function visit(path) {
  await go(page, '/objects')
  await page.getByRole('heading', { name: 'All objects' }).waitFor()
  await go(page, path)
}

/** inspect checks accessibility in a window as high as the page, where the sticky buttons cover nothing. */
export async function inspect(name) {
  for (const { viewport, colorScheme, runOnly } of looks) {
    await page.setViewportSize(viewport)
    await page.emulateMedia({ colorScheme })
    await page.locator(`html[data-theme=${colorScheme}]`).waitFor()
    await page.setViewportSize({ ...viewport, height: await page.evaluate(() => document.documentElement.scrollHeight) })
    const options = { runOnly, resultTypes: ['violations'] }
    const { violations } = await page.evaluate((options) => window.axe.run(document.querySelector('dialog') ?? 'main', options), options)
    for (const { id, nodes } of violations) faults.push(`${name} ${colorScheme}: ${id}: ${nodes[0].html}`)
    if (await page.evaluate(() => document.documentElement.scrollWidth > innerWidth)) faults.push(`${name} is wider than the window`)
    await page.screenshot({ path: join(shots, `${name}.${colorScheme}.png`) })
  }
}

export async function submit() {
  const isWrite = (response) => response.request().headers()['idempotency-key']
  const [response] = await Promise.all([page.waitForResponse(isWrite), page.locator('form[data-draft] [type=submit]').press('Enter')])
  assert.ok(response.ok(), await response.text())
  await page.locator('form[data-draft]').waitFor({ state: 'detached' })
}

export function assertContains(actual, expected, path) {
  if (typeof expected !== 'object') return assert.equal(actual, expected, `${path} is ${actual}, want ${expected}`)
  for (const [key, value] of Object.entries(expected)) assertContains(actual?.[key], value, `${path}.${key}`)
}

export async function step(name, run) {
  try {
    await run()
  } catch (cause) {
    await page.screenshot({ path: join(shots, 'failed.png') })
    throw new Error(`${name}: ${cause.stack}`)
  }
}

/** session signs in, runs the steps, and reports every fault. */
export async function session(steps) {
  try {
    await signInWithKey(page)
    page.on('response', (response) => {
      if (response.request().method() === 'GET' && response.status() === 400) faults.push(`${response.url()}: status 400`)
    })
    await page.evaluate(readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8'))
    await steps()
  } catch (cause) {
    faults.push(cause.message)
  }
  await browser.close()
  for (const fault of faults) console.log(`FAULT ${fault}`)
  process.exitCode = faults.length ? 1 : 0
}
