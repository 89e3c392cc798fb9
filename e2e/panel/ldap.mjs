// Sign-in through a directory: node ldap.mjs, with the settings that ldap_test.go gives it.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { inspect as inspectPage, laptop, watch } from './faults.mjs'
import { button, go, launch, open, require, shots, signInWithKey } from './parts.mjs'

const browser = await launch()

async function visit(enter, steps) {
  const page = await open(browser, { viewport: laptop })
  await enter(page)
  await page.evaluate(readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8'))
  const faults = watch(page)
  try {
    await steps(page, (name) => inspectPage(page, faults, join(shots, name)))
  } catch (cause) {
    faults.add(page.url(), cause.stack)
    await page.screenshot({ path: join(shots, 'failed.png') })
  }
  for (const [what, where] of faults.all) console.log(`FAULT ${where}: ${what}`)
  if (faults.all.size) process.exitCode = 1
}

async function chooseProvider(page) {
  await page.goto('/account')
  await page.getByLabel('Sign in with').selectOption('corp')
}

await visit(chooseProvider, async (page, inspect) => {
  await page.getByLabel('Username').fill('Ada.King')
  await page.getByLabel('Password').fill(process.env.LDAP_PASSWORD)
  await inspect('sign-in')
  await button(page, 'Sign in').click()
  await page.locator('#page h1').waitFor()
  await page.getByText('Change your password in the directory corp.').waitFor()
  await page.locator('main').getByText('operator', { exact: true }).waitFor()
  await inspect('account')
})

await visit(signInWithKey, async (page, inspect) => {
  await go(page, '/ldap')
  await page.getByText('match the directory').waitFor()
  await inspect('providers')
  await button(page, 'Test sign-in').click()
  await page.getByLabel('Username').fill('ada.king')
  await button(page, 'Run test').click()
  await page.getByText('signs in as user ada-king').waitFor()
  await inspect('test')
  await page.keyboard.press('Escape')
  await page.locator('main').getByText('Edit', { exact: true }).click()
  await page.getByLabel('Bind DN').waitFor()
  await inspect('form')
})
await browser.close()
