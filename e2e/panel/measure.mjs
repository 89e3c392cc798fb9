// Measures the panel in a browser, before and after the cluster has 20,000 VMs:
// node measure.mjs small|large, with the settings that e2e/bench gives it. Prints
// one figure a line: its name, a tab, and the number.
import { ask, go, launch, open, signInWithKey } from './parts.mjs'

const turns = 9
const slower = 4 // times than this processor
const changes = 28_800 // one a second for eight hours
const batch = 300

const median = (numbers) => numbers.sort((a, b) => a - b)[Math.floor(numbers.length / 2)]
const say = (figure, number) => console.log(`${figure}\t${number}`)

const browser = await launch()
const page = await open(browser, { viewport: { width: 1440, height: 900 } })
await signInWithKey(page)
const devtools = await page.context().newCDPSession(page)

/** load opens the panel as somebody does who was here before, but whose browser has kept nothing. */
async function load() {
  await devtools.send('Network.clearBrowserCache')
  await devtools.send('Emulation.setCPUThrottlingRate', { rate: slower })
  await page.goto('/')
  const figures = await page.evaluate(async () => {
    while (!document.querySelector('#page h1')) await new Promise(requestAnimationFrame)
    await new Promise((done) => setTimeout(done)) // what stood before it is done
    const usable = performance.now()
    const files = [...performance.getEntriesByType('navigation'), ...performance.getEntriesByType('resource').filter((one) => one.name.includes('/assets/'))]
    return { usable, paint: performance.getEntriesByName('first-contentful-paint')[0]?.startTime ?? usable, bytes: files.reduce((sum, one) => sum + one.encodedBodySize, 0) }
  })
  await devtools.send('Emulation.setCPUThrottlingRate', { rate: 1 })
  return figures
}

/** shown is how long it takes from a request, which commits, to the row on the screen. */
async function shown(name) {
  const seen = page.evaluate(async (path) => {
    while (!document.querySelector(`main a[href="${path}"]`)) await new Promise(requestAnimationFrame)
    return Date.now()
  }, `/vms/default/${name}`)
  const began = Date.now()
  await ask(page, 'POST', '/v1/vms', { name, cpus: 1, memory_bytes: 64 << 20, power: 'off' })
  return (await seen) - began
}

/** filtered is how long each change of the filter takes until the table shows what it leaves. */
async function filtered() {
  return page.evaluate(async () => {
    const field = document.querySelector('[data-filter]')
    const took = []
    for (const text of ['vm-0199', 'vm-01', 'vm-0123', 'vm-01999', 'vm-015', 'vm-0', 'vm-0077']) {
      field.value = text
      const began = performance.now()
      field.dispatchEvent(new Event('input', { bubbles: true }))
      const first = text.padEnd(9, '0')
      while (document.querySelector('main tbody a')?.textContent !== first) await new Promise(requestAnimationFrame)
      await new Promise(requestAnimationFrame)
      took.push(performance.now() - began)
      await new Promise((done) => setTimeout(done, 300))
    }
    return took
  })
}

/** scrolled is how far apart the pictures are while the whole list runs past. */
async function scrolled() {
  return page.evaluate(async () => {
    const body = document.querySelector('main .body')
    const steps = 100
    const gaps = []
    let last = await new Promise(requestAnimationFrame)
    for (let i = 1; i <= steps; i++) {
      body.scrollTop = (i / steps) * body.scrollHeight
      const now = await new Promise(requestAnimationFrame)
      gaps.push(now - last)
      last = now
    }
    return gaps.sort((a, b) => a - b)[Math.floor(steps * 0.95)]
  })
}

/** heap is what the page holds, in bytes. */
async function heap() {
  await page.waitForTimeout(3000) // what came last is drawn
  await devtools.send('HeapProfiler.collectGarbage')
  return (await devtools.send('Runtime.getHeapUsage')).usedSize
}

/** change gives the VMs other labels, one after another. */
async function change() {
  const { items } = await (await ask(page, 'GET', '/v1/vms?limit=20000')).json()
  const modified = new Map(items.map((vm) => [vm.name, vm.modified]))
  for (let done = 0; done < changes; done += batch) {
    const names = Array.from({ length: batch }, (_, i) => `vm-${String((done + i) % 19_500).padStart(6, '0')}`)
    const operations = names.map((name) => ({
      op: 'vm.put',
      body: { name, tenant: 'default', power: 'off', cpus: 1, memory_bytes: 128 << 20, labels: { app: 'shop', turn: String(done) }, modified: modified.get(name) },
    }))
    const answer = await ask(page, 'POST', '/v1/apply', { operations })
    for (const name of names) modified.set(name, Number(answer.headers()['x-debvisor-index']))
  }
}

if (process.argv[2] === 'small') {
  await load()
  const loads = []
  for (let i = 0; i < turns; i++) loads.push(await load())
  say('bytes', loads[0].bytes)
  say('paint', median(loads.map((one) => one.paint)))
  say('usable', median(loads.map((one) => one.usable)))
  await go(page, '/vms')
  const seen = []
  for (let i = 0; i < 3 * turns; i++) seen.push(await shown(`watched-${99 - i}`)) // each sorts first, so it is on the screen
  say('shown', median(seen))
} else {
  await go(page, '/vms')
  await page.locator('main a[href="/vms/default/vm-000000"]').waitFor()
  await devtools.send('Emulation.setCPUThrottlingRate', { rate: slower })
  say('filtered', median(await filtered()))
  await devtools.send('Emulation.setCPUThrottlingRate', { rate: 1 })
  await page.locator('[data-filter]').fill('')
  await page.locator('main a[href="/vms/default/vm-000000"]').waitFor()
  say('scrolled', await scrolled())
  await change() // once, so that every row has been drawn from a change
  const before = await heap()
  await change()
  say('grown', ((await heap()) - before) / before)
}
await browser.close()
