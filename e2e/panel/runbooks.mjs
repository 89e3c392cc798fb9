// Diagnoses, runbooks and proposals: node runbooks.mjs, with the settings that runbooks_test.go gives it.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { inspect as inspectPage, laptop, watch } from './faults.mjs'
import { fillForm } from './formsfill.mjs'
import { ask, button, confirm, go, launch, open, require, shots, signInWithKey } from './parts.mjs'
import { choose, enter } from './people.mjs'

const GiB = 2 ** 30

const answers = []
const model = createServer((_, response) => {
  response.setHeader('Content-Type', 'application/json')
  response.end(JSON.stringify({ choices: [{ finish_reason: 'stop', message: { role: 'assistant', content: answers.shift() } }] }))
}).listen(0, '127.0.0.1')
await once(model, 'listening')

const browser = await launch()
const page = await open(browser, { viewport: laptop })
await signInWithKey(page)
await page.evaluate(readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8'))
const faults = watch(page)

const dialog = page.getByRole('dialog')
const card = (name, on = page) => on.locator('main section', { has: on.getByRole('heading', { name, exact: true }) })
const reaches = (state) => page.locator('main header').getByText(state, { exact: true }).waitFor()
const vm = async (name) => (await ask(page, 'GET', `/v1/vms/${name}`)).json()

const inspect = (name) => inspectPage(page, faults, join(shots, name))

async function save() {
  await page.locator('form[data-draft] [type=submit]').press('Enter')
  await page.locator('form[data-draft]').waitFor({ state: 'detached' })
}

async function writeRunbooks() {
  await go(page, '/new/runbook')
  const steps = [{ name: 'shrink', set: { memory: '4GiB' } }]
  faults.deaf = true // a half-filled form may be planned
  await fillForm(page, 'runbook', { name: 'less-memory', match: { rule: 'vm-stuck' }, advice: 'Tell the shop team.', steps })
  await faults.settled()
  faults.deaf = false
  await inspect('form')
  await save()
  await reaches('With approval')

  await go(page, '/runbook/node-down')
  await page.getByRole('link', { name: 'Override' }).waitFor()
  await inspect('built-in')
  await page.getByRole('link', { name: 'Override' }).click()
  await save()
  await page.getByRole('link', { name: 'Edit', exact: true }).waitFor()

  await go(page, '/runbooks')
  await page.getByRole('link', { name: 'less-memory' }).waitFor()
  await inspect('runbooks')
  assert.equal(await page.locator('aside .pages').evaluate((menu) => menu.scrollHeight - menu.clientHeight), 0, 'the menu overflows')
}

async function followAlert() {
  await go(page, '/')
  await ask(page, 'POST', '/v1/alert_rules', { name: 'vm-stuck', event: 'vm_down', for_ns: 1e9 })
  const pending = card('Needs attention').getByRole('link', { name: 'Review' })
  await pending.waitFor()
  await inspect('overview')
  await pending.click()
  await card('Details').locator('a[href^="/alert/"]').click()
  await card('Diagnosis').getByText(/60 ?GiB/).first().waitFor()
  await card('Runbook less-memory').getByText('Tell the shop team.').waitFor()
  await inspect('alert')
  await card('Proposals').getByRole('link').click()
  await card('Steps').locator('ins', { hasText: '4 GiB' }).waitFor()
  await inspect('pending')
}

async function readWithFewerPermissions() {
  for (const user of ['ada', 'kim']) {
    const other = await open(browser)
    await enter(other, '', user)
    await choose(other)
    await other.locator('#page h1').waitFor()
    await go(other, '/vms/default/shop/diagnose')
    await card('Diagnosis', other).locator('li').first().waitFor()
    if (user === 'ada') {
      await card('Proposals', other).getByRole('link').click()
      await card('Evidence', other).waitFor()
      for (const name of [/^Approve/, /^Reject/]) await other.getByRole('button', { name, disabled: true }).waitFor()
    }
    await other.screenshot({ path: join(shots, `${user}.png`) })
    await other.context().close()
  }
}

async function approveAndUndo() {
  await button(page, 'Approve').click()
  await dialog.getByLabel('Comment').fill('Agreed by phone')
  await inspect('approve')
  await confirm(page, 'Approve')
  await reaches('Verified')
  await card('Details').getByText('Agreed by phone').waitFor()
  assert.equal((await vm('shop')).memory_bytes, 4 * GiB)
  await inspect('verified')

  await propose()
  await button(page, 'Approve').click()
  await confirm(page, 'Approve')
  await reaches('Done')
  assert.equal((await vm('cache')).cpus, 2)
  await button(page, 'Undo').click()
  await dialog.locator('del', { hasText: '2' }).waitFor()
  await inspect('undo')
  await confirm(page, 'Undo')
  await reaches('Undone')
  assert.equal((await vm('cache')).cpus, 1)
}

async function propose() {
  await go(page, '/runbook/more-cpus')
  await button(page, 'Run').click()
  await dialog.getByLabel('Target type').selectOption('vm')
  await dialog.getByLabel('Target', { exact: true }).selectOption('default/cache')
  await dialog.locator('ins').first().waitFor()
  await inspect('run')
  await confirm(page, 'Create proposal')
  await page.waitForURL('**/proposal/*')
}

async function refuseStaleApproval() {
  await propose()
  await button(page, 'Approve').click()
  await faults.settled()
  faults.deaf = true
  await ask(page, 'PUT', '/v1/vms/cache', { ...(await vm('cache')), description: 'edited elsewhere' })
  await confirm(page, 'Approve')
  await dialog.getByRole('alert').waitFor()
  await button(dialog, 'Cancel').click()
  await reaches('Expired')
  faults.deaf = false
  assert.equal((await vm('cache')).cpus, 1)
}

async function diagnoseObjects() {
  for (const path of ['/nodes/node1', '/pools/local', '/jobs/default/nightly', '/vms/default/cache']) {
    await go(page, path)
    await page.locator(`main a[href="${path}/history"]`).click()
    await card('Diagnosis').locator('li').first().waitFor()
    assert.equal(await button(page, 'Ask the model').count(), 0)
  }
}

async function askModel() {
  await go(page, '/edit/monitoring_config/-/cluster')
  faults.deaf = true // a half-filled form may be planned
  await fillForm(page, 'monitoring_config', { assistant: { url: `http://127.0.0.1:${model.address().port}/v1`, model: 'scripted' } })
  await faults.settled()
  faults.deaf = false
  await inspect('assistant')
  await save()
  const summary = 'The VM needs <b>more</b> CPUs, see [this page](https://model.example/).'
  answers.push('I cannot help.', JSON.stringify({ summary, facts: [1], steps: [{ name: 'grow', set: { cpus: '4' } }] }))
  await go(page, '/vms/default/cache/diagnose')
  await button(page, 'Show prompt').click()
  await card('Language model').locator('pre', { hasText: 'scripted' }).waitFor()
  assert.equal(answers.length, 2, 'showing the prompt sent it')
  await button(page, 'Ask the model').click()
  await card('Language model').locator('.state.warn').waitFor()
  await button(page, 'Ask the model').click()
  await page.getByText('Generated by scripted').waitFor()
  assert.equal(await page.locator('blockquote *').count(), 0, 'generated text became markup')
  await inspect('model')
  await page.getByRole('link', { name: /^Review proposal/ }).click()
  await card('Explanation').getByText('Generated by scripted').waitFor()
  await button(page, 'Reject').click()
  await confirm(page, 'Reject')
  await reaches('Rejected')
  assert.equal((await vm('cache')).cpus, 1)
}

try {
  const steps = [{ name: 'save', verb: 'snapshot' }, { name: 'grow', increase: { cpus: '1' } }, { name: 'restart', verb: 'restart' }]
  await ask(page, 'POST', '/v1/runbooks', { name: 'more-cpus', match: { rule: 'cpu-high' }, steps })
  await writeRunbooks()
  await followAlert()
  await readWithFewerPermissions()
  await approveAndUndo()
  await refuseStaleApproval()
  await diagnoseObjects()
  await askModel()
  await go(page, '/runbooks/proposals')
  await page.getByRole('row', { name: /Verified/ }).waitFor()
  await inspect('proposals')
  await go(page, '/')
  await card('Recent changes').getByText('rejected proposal').waitFor()
  await inspect('changes')
} catch (cause) {
  faults.add(page.url(), cause.stack)
  await page.screenshot({ path: join(shots, 'failed.png') })
}
await browser.close()
model.close()
for (const [what, where] of faults.all) console.log(`FAULT ${where}: ${what}`)
process.exitCode = faults.all.size ? 1 : 0
