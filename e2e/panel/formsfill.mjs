// Enters values into a form that is built from a schema, by clicking and typing.
import { ask } from './parts.mjs'

/** fieldAt is the input of a JSON path, with its label and its help or error. */
export const fieldAt = (page, path) => page.locator(`[data-field="${path}"]`)

export const schemaOf = async (page, kind) => (await ask(page, 'GET', `/v1/kinds/${kind}`)).json()

export async function unfold(page) {
  const closed = page.locator('form details:not([open]) > summary, form fieldset button[aria-expanded=false]')
  while (await closed.count()) await closed.first().click()
}

/** fillForm enters values as the API takes them. Lists of blocks get more items if they have too few. */
export async function fillForm(page, kind, values) {
  await page.locator('[data-field]').first().waitFor()
  await fillBlock(page, (await schemaOf(page, kind)).fields, values, '')
}

async function fillBlock(page, fields, values, prefix) {
  for (const [name, value] of Object.entries(values)) {
    const field = fields.find((one) => one.name === name)
    const input = fieldAt(page, prefix + name)
    if (!field.common) await unfold(page)
    if (field.one_of === 'Schedule') {
      await page.getByLabel('Repeat').selectOption('interval')
      await page.getByLabel('Interval', { exact: true }).fill(textOf(field, value))
      continue
    }
    if (field.one_of && !(await input.count())) await page.getByLabel(field.one_of, { exact: true }).selectOption(name)
    if (field.one_of && field.type === 'boolean') continue // choosing it sets it
    await input.waitFor()
    if (field.type === 'block') await fillNested(page, field, value, prefix + name)
    else if (field.type.endsWith('map')) await fillMap(input, field, value)
    else if (field.type === 'boolean') await input.locator('input').setChecked(value)
    else if (field.enum || field.refers || field.suggested) await pick(input, field, value)
    else if (name === 'metric') await input.locator('select').selectOption(value)
    else await input.locator('input, textarea').fill(textOf(field, value))
  }
}

async function fillNested(page, field, value, path) {
  const input = fieldAt(page, path)
  if (!field.list) {
    if (!field.required) await input.locator('> legend input').check()
    return fillBlock(page, field.fields, value, `${path}.`)
  }
  for (const [i, item] of value.entries()) {
    if ((await input.locator('> fieldset').count()) <= i) await input.locator('> div > button').click()
    await fillBlock(page, field.fields, item, `${path}[${i}].`)
  }
}

async function fillMap(input, field, map) {
  for (const [i, [key, value]] of Object.entries(map).entries()) {
    if (i || !field.required) await input.getByRole('button', { name: 'Add' }).click()
    await input.getByPlaceholder('Key').last().fill(key)
    await input.getByPlaceholder('Value').last().fill(field.type === 'map' ? value : JSON.stringify(value))
  }
}

async function pick(input, field, values) {
  for (const value of [values].flat()) {
    const offered = field.enum || field.refers || field.suggested.includes(value)
    await input.locator('select').selectOption(offered ? value : { label: 'Enter another value…' })
    if (offered) continue
    await input.locator('input').fill(value)
    await input.locator('input').press('Enter')
  }
}

/** textOf needs a browser in UTC for times. */
function textOf(field, value) {
  if (field.list) {
    const items = value.map((item) => textOf({ ...field, list: false }, item))
    return items.join(field.multiline || field.type === 'command' ? '\n' : ', ')
  }
  if (field.type === 'command') return value.map((word) => `'${word}'`).join(' ')
  if (field.type === 'size') return `${value / (1 << 20)} MiB`
  if (field.type === 'duration') return `${value / 60e9}m`
  return field.type === 'time' ? value.slice(0, 16) : String(value)
}
