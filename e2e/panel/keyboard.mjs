// One pass with no other device than a keyboard.
import { button } from './parts.mjs'

const stepsMax = 80 // that anything may be away

/** reach goes on with Tab until the focus is on something. */
async function reach(page, target) {
  for (let steps = 0; steps < stepsMax; steps++) {
    if (await target.evaluate((element) => element === document.activeElement, undefined, { timeout: 500 }).catch(() => false)) return
    await page.keyboard.press('Tab')
  }
  throw new Error(`the keyboard does not lead to ${target}`)
}

/** find opens what the search has for a text first. */
async function find(page, text) {
  await page.keyboard.press('Control+k')
  await page.getByRole('combobox', { name: /^Type a name/ }).waitFor()
  await page.keyboard.type(text)
  await page.getByRole('option', { name: text }).first().waitFor()
  await page.keyboard.press('Enter')
}

/** byKeyboard makes a VM, looks at its console, stops it from the search, deletes it, and takes that back. */
export async function byKeyboard(page) {
  await find(page, 'New VM')
  await reach(page, page.getByLabel('Name', { exact: true }))
  await page.keyboard.type('by-keyboard')
  await page.getByText('Planned changes').waitFor()
  await page.keyboard.press('Enter')
  await page.waitForURL('**/vms/default/by-keyboard')
  await reach(page, page.getByRole('link', { name: 'Console', exact: true }))
  await page.keyboard.press('Enter')
  await page.waitForURL('**/by-keyboard/console')
  await page.getByText('Connected').waitFor()
  await page.keyboard.press('Control+Alt+g')
  await find(page, 'Shut down by-keyboard')
  const stop = page.getByRole('dialog').getByRole('button', { name: 'Shut down', exact: true })
  await stop.and(page.locator(':not([aria-disabled])')).waitFor()
  await reach(page, stop)
  await page.keyboard.press('Enter')
  await page.locator('main header').getByText('Stopped', { exact: true }).waitFor()
  await reach(page, button(page, 'More'))
  await page.keyboard.press('Enter')
  await reach(page, page.locator('main').getByText('Delete', { exact: true }).locator('xpath=ancestor-or-self::button'))
  await page.keyboard.press('Enter')
  await reach(page, page.getByLabel('Type by-keyboard to confirm'))
  await page.keyboard.type('by-keyboard')
  const sure = page.getByRole('dialog').getByRole('button', { name: 'Delete', exact: true })
  await sure.and(page.locator(':not([aria-disabled])')).waitFor() // the plan is there
  await page.keyboard.press('Enter')
  await page.waitForURL('**/vms')
  await reach(page, page.locator('.toast', { hasText: 'Deleted.' }).getByRole('button', { name: 'Undo' }))
  await page.keyboard.press('Enter')
  await page.locator('main a[href="/vms/default/by-keyboard"]').waitFor()
}
