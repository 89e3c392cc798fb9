// Works with a VM that a real hypervisor runs: node guest.mjs, with the settings
// that panel_test.go gives it.
import { join } from 'node:path'
import { watch } from './faults.mjs'
import { button, drawn, go, goBack, keepConsole, launch, open, shots, signInWithKey, typed, until } from './parts.mjs'

/** watchDisplay sees what the guest draws, and types a line on its keyboard, which the guest reads. */
async function watchDisplay(page, path) {
  await typed(page, 'cat </dev/tty1 >/tmp/typed & echo listens-$((40+2))', 'listens-42')
  await go(page, `${path}/console?kind=vnc`)
  await page.getByText('Connected').waitFor()
  await until('the display shows something', async () => (await drawn(page)) > 100)
  const before = await drawn(page)
  await page.locator('.screen canvas').click()
  await page.keyboard.type('seen')
  await page.keyboard.press('Enter')
  await until('what is typed is drawn', async () => (await drawn(page)) !== before)
  await page.context().grantPermissions(['clipboard-read', 'clipboard-write'])
  await page.evaluate(() => navigator.clipboard.writeText('From-Outside_2\n'))
  await button(page, 'Paste as keystrokes').click()
  await page.screenshot({ path: join(shots, 'display.png') })
  await button(page, 'Full screen').click()
  await until('it fills the screen', () => page.evaluate(() => !!document.fullscreenElement))
  await page.locator('.screen canvas').click()
  await page.screenshot({ path: join(shots, 'display-full.png') })
  await page.keyboard.press('Control+Alt+g')
  await until('the keys lead out again', () => page.evaluate(() => !document.fullscreenElement))
  await go(page, `${path}/console?kind=serial`)
  await typed(page, 'echo read-$(cat /tmp/typed)', 'read-seen From-Outside_2')
}

/** restartByKeys presses Ctrl+Alt+Del on the display: the guest starts again, and has forgotten what it kept in memory. */
async function restartByKeys(page, path) {
  await typed(page, 'touch /tmp/kept; ls /tmp/kept', '/tmp/kept')
  await go(page, `${path}/console?kind=vnc`)
  await page.getByText('Connected').waitFor()
  await button(page, 'Ctrl+Alt+Del').click()
  await go(page, `${path}/console?kind=serial`)
  await typed(page, 'ls /tmp/kept || echo forgotten-$((40+2))', 'forgotten-42')
}

/** install creates a VM from an ISO, runs the installer on the console that opens, and sees the guest boot from its disk. */
async function install(page) {
  await go(page, '/vms/new')
  await page.getByLabel('Install from ISO').check()
  await page.getByLabel('Installation ISO').selectOption('installer')
  await page.getByLabel('Disk size', { exact: true }).fill('64 MiB')
  await page.getByLabel('Memory', { exact: true }).fill('256 MiB')
  await page.getByLabel('Network', { exact: true }).selectOption('')
  await page.getByLabel('Name', { exact: true }).fill('installed')
  await page.getByText('Planned changes').waitFor()
  await button(page, 'Create').click()
  await page.waitForURL('**/vms/default/installed/console')
  await until('the display shows the boot', async () => (await drawn(page)) > 100)
  await button(page, 'Serial console').click()
  await page.locator('.xterm-rows').filter({ hasText: 'INSTALLER-READY' }).waitFor()
  await page.locator('.xterm-helper-textarea').pressSequentially('install\n') // only once: a key would interrupt the boot loader
  await page.locator('.xterm-rows').filter({ hasText: 'GUEST-READY' }).waitFor() // only the installed system prints this
  await page.screenshot({ path: join(shots, 'installed.png') })
}

const browser = await launch()
const page = await open(browser)
const faults = watch(page)
try {
  await signInWithKey(page)
  await go(page, '/vms/new')
  await page.getByLabel('Name', { exact: true }).fill('real')
  await page.getByLabel('Memory', { exact: true }).fill('128 MiB')
  await page.getByLabel('Network', { exact: true }).selectOption('')
  await page.getByText('Planned changes').waitFor()
  await button(page, 'Create').click()
  await page.waitForURL('**/vms/default/real')
  await page.locator('main header').getByText('Running', { exact: true }).waitFor()
  await keepConsole(page, '/vms/default/real', ['echo before-$((40+2))', 'before-42'], ['echo after-$((40+2))', 'after-42'])
  await page.screenshot({ path: join(shots, 'real-guest.png') })
  await watchDisplay(page, '/vms/default/real')
  await restartByKeys(page, '/vms/default/real')
  await goBack(page, '/vms/default/real')
  await install(page)
} catch (cause) {
  faults.add(page.url(), cause.stack)
  await page.screenshot({ path: join(shots, 'real-guest-failed.png') }).catch(() => {})
}
await browser.close()
for (const [what, where] of faults.all) console.log(`FAULT ${where}: ${what}`)
process.exitCode = faults.all.size ? 1 : 0
