// What those do who run the cluster, and who look after what others may.
import { fillForm } from './formsfill.mjs'
import { ask, button, confirm, go, home, until } from './parts.mjs'

/** emptyNode moves the VMs of a node away, and opens it again. */
export async function emptyNode(page) {
  await go(page, '/nodes/node2/guests')
  await button(page, 'Drain').click()
  await confirm(page, 'Drain')
  await page.locator('.toast', { hasText: 'Node drained.' }).waitFor()
  await page.getByText('No VMs on this node.').waitFor()
  await button(page, 'Uncordon').click()
  await confirm(page, 'Uncordon')
  await button(page, 'Cordon').waitFor()
}

/** letNodeJoin makes a token, and is shown the command for the new machine, however often one wants to leave before the answer. */
export async function letNodeJoin(page) {
  const making = /\/v1\/join_tokens$/
  const dialog = page.getByRole('dialog')
  let answer
  const wait = new Promise((resolve) => (answer = resolve))
  await page.route(making, (route) => wait.then(() => route.continue()))
  await go(page, '/cluster/join')
  await button(page, 'Create join token').click()
  await confirm(page, 'Create join token')
  await dialog.getByRole('status').getByText('In progress').waitFor()
  for (let times = 0; times < 3; times++) await page.keyboard.press('Escape')
  answer()
  await dialog.getByText(/^debvisor join \S+@\S+$/).waitFor()
  await page.unroute(making)
  await button(page, 'I have saved it').click()
}

/** planned fills in the dialog of a button, sees its plan, and carries it out. */
async function planned(page, opens, fill, verb = opens) {
  const dialog = page.getByRole('dialog')
  await button(page, opens).click()
  await fill(dialog)
  await dialog.getByRole('button', { name: 'Show plan' }).click()
  await dialog.last().getByRole('button', { name: verb, exact: true }).and(page.locator(':not([aria-disabled])')).click()
}

/** narrowRole takes a role out of a tenant, and makes another one like it that is everywhere. */
export async function narrowRole(page) {
  const tenants = async (name) => (await (await ask(page, 'GET', `/v1/roles/${name}`)).json()).tenants?.join()
  for (const name of ['north', 'south']) await ask(page, 'POST', '/v1/tenants', { name })
  await ask(page, 'POST', '/v1/roles', { name: 'caretaker', tenants: ['north', 'south'], rules: [{ verbs: ['restart'], kinds: ['vm'] }] })
  await go(page, '/roles/caretaker')
  await page.getByRole('link', { name: 'Edit', exact: true }).click()
  await button(page, 'Remove north').click()
  await button(page, 'Save').click()
  await page.locator('main dd').getByText('south', { exact: true }).waitFor()
  if ((await tenants('caretaker')) !== 'south') throw new Error(`the role is in ${await tenants('caretaker')}`)
  await page.getByRole('link', { name: 'Duplicate' }).click()
  await page.getByLabel('Name', { exact: true }).fill('caretaker-of-all')
  await button(page, 'Remove south').click()
  await button(page, 'Create').click()
  await page.waitForURL('**/roles/caretaker-of-all')
  await page.getByText('Allows restart on vm').waitFor()
  if (await tenants('caretaker-of-all')) throw new Error('the other role is not everywhere')
}

/** changeKey takes a right from a key while its secret stays, and then gives it another secret. */
export async function changeKey(page) {
  const { key } = await (await ask(page, 'POST', '/v1/api_keys', { name: 'ci', role: 'developer', forever: true })).json()
  const may = async (key, method, path) => (await page.context().request.fetch(home + path, { method, headers: { Authorization: `Bearer ${key}` }, data: method === 'GET' ? undefined : {} })).status() !== 403
  const dialog = page.getByRole('dialog')
  if (!(await may(key, 'POST', '/v1/vms'))) throw new Error('the key may nothing from the start')
  await go(page, '/keys/ci')
  await planned(page, 'Edit', () => dialog.getByLabel('Role', { exact: true }).selectOption('viewer'), 'Save')
  await page.locator('main dd').getByText('viewer', { exact: true }).waitFor()
  if ((await may(key, 'POST', '/v1/vms')) || !(await may(key, 'GET', '/v1/vms'))) throw new Error('the key may more or less than it says')
  await planned(page, 'Rotate', () => dialog.getByLabel('Grace period for the old secret').selectOption('None'))
  const fresh = await dialog.locator('pre').textContent()
  await button(page, 'I have saved it').click()
  const status = async (key) => (await page.context().request.get(`${home}/v1/vms`, { headers: { Authorization: `Bearer ${key}` } })).status()
  if ((await status(fresh)) !== 200 || (await status(key)) !== 401) throw new Error('the new secret does not work, or the old one does')
}

/** tryOut asks what somebody may who has lost a right. */
export async function tryOut(page) {
  await go(page, '/roles')
  await page.getByLabel('User', { exact: true }).selectOption('ada')
  await page.getByLabel('Verb', { exact: true }).selectOption('stop')
  await button(page, 'Check').first().click()
  await page.getByRole('status').getByText('No', { exact: true }).waitFor()
}

/** audit finds what was done, and checks that nobody has touched the journal. */
export async function audit(page) {
  await go(page, '/audit?kind=vm&object=default/made-here&verb=vm.put')
  await page.locator('main td', { hasText: 'made-here' }).first().waitFor()
  await go(page, '/audit')
  await page.getByLabel('Object name').fill('made-here')
  await page.getByLabel('Object name').press('Enter')
  await page.locator('main td', { hasText: 'stopped VM made-here' }).first().waitFor()
  await go(page, '/audit/verify')
  await button(page, 'Verify now').click()
  await page.getByText(/^All [\d,]+ records are intact\.$/).waitFor()
}

/** seeFigures waits for the graphs of an object. The stream of events brings them: the page asks for none. */
export async function seeFigures(page, path) {
  const asked = []
  const note = (request) => new URL(request.url()).pathname.endsWith('/stats') && asked.push(request.url())
  page.on('request', note)
  await go(page, path)
  await page.locator('main .uplot canvas').first().waitFor()
  page.off('request', note)
  if (asked.length) throw new Error(`the page asked for ${asked}`)
}

/** cancelMove sees how far a move is, on the VM's page and on the task's, and ends it by a click: the VM stays where it is. */
export async function cancelMove(page, path) {
  const name = path.split('/').at(-1)
  const { id } = await (await ask(page, 'GET', `/v1/vms/${name}`)).json()
  const owner = async () => (await (await ask(page, 'GET', `/v1/instances/${id}`)).json()).owner
  const before = await owner()
  await go(page, path)
  await ask(page, 'POST', `/v1/vms/${name}/migrate`, { copy_storage: true, bandwidth_bytes_max: 32 << 20 }) // a minute for 2 GiB
  const line = page.locator('main li', { hasText: 'Migrate VM' }).filter({ has: page.getByRole('progressbar') })
  const share = async (place) => Number((await place.getByText(/^\d+ %$/).textContent()).split(' ')[0])
  const first = await share(line)
  await until('it gets on', async () => (await share(line)) > first)
  await line.getByRole('link', { name: 'Migrate VM' }).click()
  if (!((await share(page.locator('main'))) >= first)) throw new Error('the task says less than the VM did')
  await button(page, 'Cancel task').click()
  await confirm(page, 'Cancel task')
  await page.locator('main header').getByText('Canceled', { exact: true }).waitFor()
  if ((await owner()) !== before) throw new Error('the VM has moved all the same')
}

/** declareBoard tells the cluster of a management board, has it reset the machine, changes what is declared, and takes its deletion back. */
export async function declareBoard(page) {
  const { PANEL_BOARD, PANEL_BOARD_FINGERPRINT, PANEL_BOARD_UUID } = process.env
  const dialog = page.getByRole('dialog')
  await go(page, '/new/board')
  await page.getByLabel('Node', { exact: true }).selectOption('node3')
  await page.getByLabel('IP address').fill(PANEL_BOARD)
  await page.getByLabel('User', { exact: true }).fill('operator')
  await page.getByLabel('Certificate fingerprint').fill(PANEL_BOARD_FINGERPRINT)
  await fillForm(page, 'board', { uuid: PANEL_BOARD_UUID })
  await page.getByLabel('Password', { exact: true }).selectOption('boards.ops')
  await page.getByText('BMC node3').waitFor() // in the plan
  await button(page, 'Create').click()
  await page.locator('main header').getByText('Powered on', { exact: true }).waitFor()
  await button(page, 'More').click()
  await button(page, 'Reset').click()
  await dialog.getByLabel('Type node3 to confirm').fill('node3')
  await confirm(page, 'Reset')
  await page.locator('.toast', { hasText: 'Node reset.' }).waitFor()
  await page.getByRole('link', { name: 'Edit', exact: true }).click()
  await fillForm(page, 'board', { description: 'in rack 7' })
  await button(page, 'Save').click()
  await page.locator('main header').getByText('in rack 7').waitFor()
  await button(page, 'More').click()
  await button(page, 'Delete').click()
  await confirm(page, 'Delete')
  await page.getByText('No BMCs are configured.').waitFor()
  await page.locator('.toast', { hasText: 'Deleted.' }).getByRole('button', { name: 'Undo' }).click()
  await page.locator('main td a[href="/boards/node3"]').waitFor()
}

/** seeWhy reads what became of a node: in words, without names of fields. */
export async function seeWhy(page) {
  await go(page, '/nodes/node1/why')
  await page.getByText('Events', { exact: true }).click()
  await page.getByText('it is declared lost after 9 s without contact').first().waitFor()
  const text = await page.locator('main section', { hasText: 'Why it is in this state' }).textContent()
  if (/_ns|_bytes|epoch|class D|\d{9}/.test(text)) throw new Error(`the page says ${text}`)
}
