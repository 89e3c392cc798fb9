// The setup of HA: node setupha.mjs, with the settings that setupha_test.go gives it.
// The cluster skips simulated hosts, so the checklist's condition and the progress are mocked.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { inspect as inspectPage, laptop, watch } from './faults.mjs'
import { button, go, launch, open, require, shots, signInWithKey } from './parts.mjs'

const browser = await launch()
const page = await open(browser, { viewport: laptop, permissions: ['clipboard-read', 'clipboard-write'] })

/** edit changes the answers of the API under a path. */
const edit = (path, change) =>
  page.route(
    (url) => url.pathname === path,
    async (route) => {
      const response = await route.fetch()
      await route.fulfill({ response, json: change(await response.json()) })
    },
  )

const reason = 'these nodes have a watchdog for automatic failover, but do not use it: node1, node2, node3'
const offer = { kind: 'cluster', name: 'default', code: 'ha_not_set_up', state: 'unknown', severity: 'info', not_set_up: true, reason }
await edit('/v1/conditions', (all) => all.map((one) => (one.code === 'failover_not_set_up' ? offer : one)))
await signInWithKey(page)
await page.evaluate(readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8'))
const faults = watch(page)

const main = page.locator('main')
const dialog = page.getByRole('dialog')
const inspect = (name) => inspectPage(page, faults, join(shots, name))

async function skipHosts() {
  await button(main, 'Set up HA').scrollIntoViewIfNeeded()
  await inspect('checklist')
  await button(main, 'Set up HA').click()
  const note = dialog.getByRole('listitem').filter({ hasText: 'node2 is skipped' })
  const command = await note.locator('code').textContent()
  await inspect('dialog')
  await button(note, 'Copy').click()
  const copied = await page.evaluate(() => navigator.clipboard.readText())
  if (copied !== command || !command.startsWith('debvisor local setup-ha')) throw new Error(`shows ${command}, and copies ${copied}`)
  await button(dialog, 'Set up HA').click()
  await page.locator('.toast', { hasText: 'Peer leases are on.' }).waitFor()
}

async function followProgress() {
  const update = { name: 'last', task: 'setup', state: 'running', args: { scope: 'ha', reboot: 'never', unmovable: 'shutdown' } }
  const progress = ['done', 'download', 'pending'].map((phase) => ({ task: 'setup', phase, phase_at: new Date().toISOString() }))
  await edit('/v1/updates', ({ hosts }) => ({ update, hosts: hosts.map((host, i) => ({ ...host, progress: progress[i] })) }))
  await go(page, '/updates')
  await main.getByText('HA setup in progress').waitFor()
  await main.getByText('Setting up HA').waitFor()
  await inspect('progress')

  update.state = 'failed'
  progress[1].error = 'the setup of HA failed'
  await go(page, '/cluster/settings')
  await button(main, 'Set up HA').waitFor()
  await inspect('settings')
  await go(page, '/updates')
  await main.getByText('HA setup stopped').waitFor()
  await inspect('stopped')
  if ((await main.getByLabel('Reboot', { exact: true }).inputValue()) === 'never') throw new Error('an update would resume the setup')
  await button(main, 'Resume HA setup').click()
  await dialog.getByText('debvisor cluster setup-ha --unmovable shutdown').waitFor({ state: 'attached' })
}

try {
  await skipHosts()
  await go(page, '/nodes/node2')
  await main.getByRole('heading', { name: 'node2', level: 1 }).waitFor() // the overview has such a button too
  await button(main, 'Set up HA').scrollIntoViewIfNeeded()
  await inspect('node')
  await followProgress()
} catch (cause) {
  faults.add(page.url(), cause.stack)
  await page.screenshot({ path: join(shots, 'failed.png') })
}
await browser.close()
for (const [what, where] of faults.all) console.log(`FAULT ${where}: ${what}`)
process.exitCode = faults.all.size ? 1 : 0
