// What all tests in a browser do: open one, find things, wait for them.
import { createHmac } from 'node:crypto'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { checkWording } from './wording.mjs'

const { PANEL_URL, PANEL_KEY, PANEL_WEB, PANEL_SHOTS, PANEL_BROWSER, PANEL_PATIENCE } = process.env
export const home = PANEL_URL
export const web = PANEL_WEB
export const shots = PANEL_SHOTS
export const patience = Number(PANEL_PATIENCE) // ms that each state may take to come
export const require = createRequire(join(web, 'package.json'))

const { chromium } = require('playwright-core')

/** launch starts a browser. It finds the host panel.example at the node of the test. */
export const launch = () =>
  chromium.launch({ executablePath: PANEL_BROWSER, args: ['--no-sandbox', '--disable-dev-shm-usage', `--host-resolver-rules=MAP panel.example:443 ${new URL(home).host}`], timeout: patience })

/** open is a page of somebody else's browser, with nothing in it. */
export async function open(browser, more = {}) {
  const context = await browser.newContext({ baseURL: home, ignoreHTTPSErrors: true, reducedMotion: 'reduce', ...more })
  await checkWording(context, web)
  const page = await context.newPage()
  page.setDefaultTimeout(patience)
  return page
}

/** button is the one with exactly this name. */
export const button = (page, text) => page.getByRole('button', { name: text, exact: true })

export async function signInWithKey(page, key = PANEL_KEY) {
  await page.goto('/')
  await page.getByRole('button', { name: 'Use an API key instead' }).click()
  await page.getByLabel('API key').fill(key)
  await button(page, 'Sign in').click()
  await page.locator('#page h1').waitFor()
}

/** go follows a link of the panel without loading it again. */
export async function go(page, path) {
  await page.evaluate((to) => {
    history.pushState(null, '', to)
    dispatchEvent(new PopStateEvent('popstate'))
  }, path)
}

/** ask calls the API as the administrator does from elsewhere. */
export async function ask(page, method, path, body, headers = {}) {
  const answer = await page.context().request.fetch(home + path, { method, headers: { Authorization: `Bearer ${PANEL_KEY}`, ...headers }, data: body, timeout: patience })
  if (!answer.ok()) throw new Error(`${method} ${path}: ${answer.status()} ${await answer.text()}`)
  return answer
}

/** typed writes on the serial console that is open, until the guest has answered: one that begins may miss a line. */
export async function typed(page, line, answer) {
  const screen = page.locator('.xterm-rows')
  for (const end = Date.now() + patience; ; ) {
    await page.locator('.xterm-helper-textarea').focus()
    await page.keyboard.type(line)
    await page.keyboard.press('Enter')
    try {
      return await screen.filter({ hasText: answer }).waitFor({ timeout: 5000 })
    } catch (cause) {
      if (Date.now() > end) throw new Error(`the console shows ${await screen.textContent()}`, { cause })
    }
  }
}

/** move migrates the VM whose page is open to any other node. */
async function move(page) {
  await button(page, 'Migrate').click()
  await page.getByRole('dialog').getByRole('button', { name: 'Migrate', exact: true }).click()
  await page.locator('.toast', { hasText: 'Migration started.' }).waitFor()
}

/** goBack takes a snapshot of the VM, and goes back to it. */
export async function goBack(page, path) {
  await go(page, `${path}/snapshots`)
  await button(page, 'Take snapshot').click()
  const dialog = page.getByRole('dialog')
  await dialog.getByLabel('Name').fill('first')
  await dialog.getByRole('button', { name: 'Take snapshot', exact: true }).click()
  await page.locator('main li', { hasText: 'first' }).getByRole('button', { name: 'Roll back' }).click()
  await dialog.getByRole('button', { name: 'Roll back', exact: true }).click()
  await page.locator('.toast', { hasText: 'Rollback started.' }).waitFor()
}

/** keepConsole types on the serial console of a VM before and after it moves to another node, each time over one connection. */
export async function keepConsole(page, path, before, after) {
  const lines = new Set()
  page.on('websocket', (line) => lines.add(line) && line.on('close', () => lines.delete(line)))
  await go(page, `${path}/console?kind=serial`)
  await page.locator('.xterm-rows').filter({ hasText: 'GUEST-READY' }).waitFor()
  await typed(page, ...before)
  await move(page)
  await typed(page, ...after)
  if (lines.size !== 1) throw new Error(`the console has ${lines.size} connections`)
}

/** codeOf is what a device shows for the secret of a second factor (RFC 6238). */
export function codeOf(secret) {
  const bits = [...secret].map((letter) => 'ABCDEFGHIJKLMNOPQRSTUVWXYZ234567'.indexOf(letter).toString(2).padStart(5, '0')).join('')
  const counter = Buffer.alloc(8)
  counter.writeBigUInt64BE(BigInt(Math.floor(Date.now() / 30_000)))
  const mac = createHmac('sha1', Buffer.from(bits.match(/.{8}/g).map((byte) => parseInt(byte, 2)))).update(counter).digest()
  return String((mac.readUInt32BE(mac[19] & 15) & 0x7fffffff) % 1_000_000).padStart(6, '0')
}

/** drawn is how many pixels of the display that is open are not black. */
export const drawn = (page) =>
  page.evaluate(() => {
    const canvas = document.querySelector('.screen canvas')
    if (!canvas?.width) return 0
    const pixels = new Uint32Array(canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height).data.buffer)
    return pixels.reduce((sum, pixel) => sum + (pixel & 0xffffff ? 1 : 0), 0)
  })

/** until waits for a state that no element tells. */
export async function until(what, holds) {
  for (const end = Date.now() + patience; !(await holds()); ) {
    if (Date.now() > end) throw new Error(`it never came true: ${what}`)
    await new Promise((done) => setTimeout(done, 100))
  }
}

/** confirm presses the button of the dialog that is open, once its plan is there. */
export const confirm = (page, text) => page.getByRole('dialog').getByRole('button', { name: text, exact: true }).and(page.locator(':not([aria-disabled])')).click()
