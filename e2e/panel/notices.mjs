// What people are told, and that nobody is told what was another's: node notices.mjs,
// with the settings that notices_test.go gives it.
import { ask, button, launch, open, patience, until } from './parts.mjs'
import { choose, enter } from './people.mjs'
import { keepApart } from './tabs.mjs'

const nodes = JSON.parse(process.env.PANEL_NODES) // process IDs by name
const told = []

/** expect has the notices say this in the end. */
const expect = (text) => told.push(text)

/** give puts other roles in the place of hers. */
async function give(page, roles) {
  const user = await ask(page, 'GET', '/v1/users/ada')
  await ask(page, 'PUT', '/v1/users/ada', { ...(await user.json()), roles }, { 'If-Match': user.headers().etag })
}

/** failOver loses the host of the VM, which starts on another one. */
async function failOver(page) {
  const owner = async () => {
    const { items } = await (await ask(page, 'GET', '/v1/instances?tenant=*')).json()
    return items.find(({ vm, state }) => vm === 'default/web' && state === 'running')?.owner
  }
  await until('the VM runs', owner)
  const host = await owner()
  process.kill(nodes[host], 'SIGKILL')
  const node = async () => (await ask(page, 'GET', `/v1/nodes/${host}`)).json()
  await until('the node is lost', async () => (await node()).lease !== 'live')
  await ask(page, 'POST', `/v1/nodes/${host}/confirm-off`, { epoch: (await node()).epoch })
  await until('the VM runs elsewhere', async () => ![undefined, host].includes(await owner()))
  expect(`node ${host} is unreachable or was shut down`)
  expect(`vm default/web lost its node ${host} and is waiting for another`)
  expect(`vm default/web is restarting on ${await owner()} after losing its node ${host}`)
}

/** happen does what she has to be told of. */
async function happen(page) {
  await give(page, ['viewer', 'auditor'])
  expect('you were granted the role auditor')
  await give(page, ['viewer'])
  expect('you no longer have the role auditor')
  await ask(page, 'POST', '/v1/api_keys', { name: 'ci', role: 'viewer', owner: 'ada', expires: new Date(Date.now() + 3 * 24 * 3_600_000).toISOString() })
  expect('key ci expires ')
  await failOver(page)
  expect('your certificate expires ') // it was made for a minute
}

const bell = (page) => page.getByRole('button', { name: /^Notifications/ })

/** look opens the list, finds everything in it, and closes it. */
async function look(page, unread) {
  await bell(page).click()
  for (const text of told) await page.locator(unread ? '.note.unread' : '.note:not(.unread)', { hasText: text }).first().waitFor()
  await page.keyboard.press('Escape')
}

/** beTold finds all of it after the page was loaded anew, and has read it in all tabs then, for good. */
async function beTold(page, other) {
  await until('the certificate is about to end', async () => {
    const { etag } = (await ask(page, 'GET', '/v1/tenants/clock')).headers()
    await ask(page, 'PUT', '/v1/tenants/clock', { description: String(Date.now()) }, { 'If-Match': etag }) // the time of the cluster is that of its last change
    const { items } = await (await page.context().request.get('/v1/notifications')).json()
    return items.some(({ event }) => event === 'certificate.ends')
  })
  for (const one of [page, other]) await one.getByRole('button', { name: /^Notifications: \d+ new$/ }).waitFor()
  await page.reload()
  await look(page, true)
  for (const one of [page, other]) await button(one, 'Notifications').waitFor()
  await page.reload()
  await look(page, false)
}

/**
 * giveWay signs her out in one tab, where somebody else comes in who may see nothing of
 * it. The other tab follows, and neither shows anything of hers from then on.
 */
async function giveWay(page, other) {
  const leaks = []
  await page.context().exposeBinding('leak', ({ page }, text) => leaks.push(`${page.url()}: ${text}`))
  for (const one of [page, other]) {
    await one.getByRole('link', { name: 'VMs', exact: true }).click()
    await one.getByRole('heading', { name: 'VMs', level: 1, exact: true }).waitFor() // the overview links to the VM too
    await one.locator('main a[href="/vms/default/web"]:text-is("web")').waitFor()
  }
  await button(other, 'Account').click()
  await other.getByText('Sign out', { exact: true }).click()
  for (const one of [page, other]) await button(one, 'Sign in').waitFor()
  const guard = () => {
    const see = () => {
      const found = document.documentElement?.innerHTML.match(/.{0,80}(default\/web|auditor).{0,80}/)
      if (found) window.leak(found[0])
    }
    new MutationObserver(see).observe(document, { subtree: true, childList: true, characterData: true, attributes: true })
    see()
  }
  await page.context().addInitScript(guard)
  for (const one of [page, other]) await one.evaluate(guard)
  await enter(other, '', 'kim')
  await choose(other)
  for (const one of [page, other]) {
    await one.getByRole('link', { name: 'VMs', exact: true }).click()
    await one.locator('main a[href="/vms/lab/hers"]').waitFor()
    await bell(one).click()
    await one.keyboard.press('Escape')
    await button(one, 'Account').click()
    await one.getByText('kim', { exact: false }).first().waitFor()
    await one.keyboard.press('Escape')
  }
  if (leaks.length) throw new Error(`kim was shown what was ada's:\n${leaks.slice(0, 3).join('\n')}`)
}

const browser = await launch()
const page = await open(browser)
try {
  await enter(page, '', 'ada')
  await choose(page)
  await page.locator('#page h1').waitFor()
  const other = await page.context().newPage()
  other.setDefaultTimeout(patience)
  await other.goto('/')
  await bell(other).waitFor()
  await happen(page)
  await beTold(page, other)
  console.log(`told, kept and read:\n  ${told.join('\n  ')}`)
  await keepApart(browser)
  await giveWay(page, other)
  console.log('somebody else came, and saw nothing of it')
} catch (cause) {
  console.log(`FAULT ${page.url()}: ${cause.stack}`)
  for (const [i, one] of page.context().pages().entries()) await one.screenshot({ path: `${process.env.PANEL_SHOTS}/failed-${i}.png` }).catch(() => {})
  process.exitCode = 1
}
await browser.close()
