// People who come in one way or another, and what becomes of their rights.
import { ask, button, codeOf, confirm, open } from './parts.mjs'

const password = 'canary violin harbour mosaic'

/** enter signs in with the first password, or with the one that was chosen and the code of a second factor. */
export async function enter(page, code, user = 'ada') {
  await page.goto('/')
  await page.getByLabel('Username').fill(user)
  await page.getByLabel('Password').fill(code ? password : process.env.PANEL_FIRST)
  await button(page, 'Sign in').click()
  if (!code) return
  await page.getByLabel('MFA code').fill(code)
  await button(page, 'Sign in').click()
  await page.locator('#page h1').waitFor()
}

/** choose replaces the password that somebody else has set. */
export async function choose(page) {
  await page.getByLabel('Current password').fill(process.env.PANEL_FIRST)
  await page.getByLabel('New password').fill(password)
  await button(page, 'Set password').click()
}

/**
 * kimComes works in one tenant: sees and makes what belongs to it, hears of it at
 * once, finds nothing of others, and ends a session of her own that somebody else
 * has begun.
 */
export async function kimComes(browser) {
  const page = await open(browser)
  await ask(page, 'PUT', '/v1/tenants/shop', { quota: { cpus: 8 } })
  await ask(page, 'POST', '/v1/users', { name: 'kim', roles: ['developer'], tenants: ['shop'] })
  await ask(page, 'POST', '/v1/users/kim/password', { password: process.env.PANEL_FIRST })
  await enter(page, '', 'kim')
  await choose(page)
  await page.getByRole('link', { name: 'VMs', exact: true }).click()
  await button(page, 'New VM').or(page.getByRole('link', { name: 'New VM' })).first().click()
  await page.getByLabel('Name', { exact: true }).fill('kims')
  await page.getByLabel('Nothing').check()
  await page.getByText('Planned changes').waitFor()
  await page.getByText('8 of 8', { exact: true }).waitFor() // what is left of the quota
  await button(page, 'Create').click()
  await page.waitForURL('**/vms/shop/kims')
  await page.locator('main header').getByText('Running', { exact: true }).waitFor()
  await page.getByRole('link', { name: 'VMs', exact: true }).first().click()
  await ask(page, 'POST', '/v1/vms?tenant=shop', { name: 'from-elsewhere', cpus: 1, memory_bytes: 64 << 20, power: 'off' })
  await page.locator('main a[href="/vms/shop/from-elsewhere"]').waitFor()
  const others = await page.locator('main a[href^="/vms/default/"]').count()
  if (others) throw new Error(`somebody of one tenant sees ${others} VMs of another`)

  const thief = await open(browser)
  await thief.context().request.post(`${new URL(page.url()).origin}/v1/sessions`, { data: { user: 'kim', password } })
  await thief.context().close()
  await button(page, 'Account').click()
  await page.getByRole('link', { name: 'My account' }).click()
  const lines = page.locator('main li', { has: page.getByRole('button', { name: 'End session' }) })
  await lines.nth(1).waitFor()
  await lines.filter({ hasNotText: 'Current' }).first().getByRole('button').click()
  await confirm(page, 'End')
  await lines.nth(1).waitFor({ state: 'detached' })
  await page.context().close()
}

/** adaComes signs in with a password that somebody else has set, chooses her own, turns a second factor on, and needs it from then on. */
export async function adaComes(browser) {
  const page = await open(browser)
  await enter(page)
  await choose(page)
  await page.getByRole('heading', { name: 'Set up MFA' }).waitFor()
  await page.getByLabel('Password').fill(password)
  await button(page, 'Continue').click()
  const secret = await page.locator('.secret code').textContent()
  await page.getByLabel('MFA code').fill(codeOf(secret))
  await button(page, 'Enable').click()
  const codes = (await page.locator('pre').textContent()).split('\n')
  await button(page, 'I have saved them').click()
  await page.getByRole('link', { name: 'VMs', exact: true }).waitFor()
  await button(page, 'Account').click()
  await page.getByText('Sign out', { exact: true }).click()
  await button(page, 'Sign in').waitFor()
  await enter(page, codes[0])
  return page
}

/** loseRight takes a right away from her while a page that uses it is open. */
export async function loseRight(page) {
  await page.goto('/vms/default/web')
  const stop = page.getByRole('button', { name: /^Shut down/ })
  await stop.and(page.locator(':not([aria-disabled])')).waitFor()
  const user = await ask(page, 'GET', '/v1/users/ada')
  await ask(page, 'PUT', '/v1/users/ada', { ...(await user.json()), roles: ['viewer'] }, { 'If-Match': user.headers().etag })
  await stop.and(page.locator('[aria-disabled]')).waitFor()
}

/** comeFromProvider signs in where a provider of OpenID Connect sends the browser back to. */
export async function comeFromProvider(browser) {
  const page = await open(browser, { baseURL: 'https://panel.example' })
  await page.goto('/')
  await button(page, 'Sign in with corp').click()
  await page.locator('input[name=username]').fill(process.env.PANEL_PERSON)
  await page.locator('input[name=password]').fill(process.env.PANEL_PERSONS_PASSWORD)
  await page.locator('button, input[type=submit]').first().click()
  await page.waitForURL('https://panel.example/**')
  await page.getByRole('link', { name: 'VMs', exact: true }).waitFor()
  await page.context().close()
}
