import { beforeEach, expect, it, vi } from 'vitest'

vi.hoisted(() => vi.stubGlobal('location', { origin: 'https://node1' }))
const { acting } = await import('./act.svelte')
const { undo } = await import('./undo')

const sent: { path: string; to: number; ifMatch: string | null }[] = []

/** answer has the API refuse what is about these names, with the problem of each. */
function answer(refused: Record<string, object> = {}, lost?: string[]): void {
  vi.stubGlobal('fetch', async (path: string, { body, headers }: { body: string; headers: Record<string, string> }) => {
    sent.push({ path, to: JSON.parse(body).to, ifMatch: headers['If-Match'] ?? null })
    const problem = Object.entries(refused).find(([name]) => path.includes(`/${name}`))?.[1]
    return new Response(JSON.stringify(problem ?? { index: 9, lost }), { status: problem ? 409 : 200 })
  })
}

beforeEach(() => {
  sent.length = 0
  Object.assign(acting, { act: undefined, toasts: [] })
})

const web = { kind: 'vm', name: 'web', tenant: 'shop', index: 7 }
const db = { kind: 'vm', name: 'db', tenant: 'shop', index: 8 }
const later = { code: 'conflict', field: 'If-Match', message: 'there was another one since' }

it('takes back that change, and no later one', async () => {
  answer()
  await undo([web])
  expect(sent).toEqual([{ path: '/v1/revert/vm/web?tenant=shop', to: 6, ifMatch: '"7"' }])
  expect(acting.toasts.map(({ text }) => text)).toEqual(['web: Undone.'])
  expect(acting.act).toBeUndefined()
})

it('says what does not come back', async () => {
  answer({}, ['disk root is made anew, blank: what was on it is not back'])
  await undo([web])
  expect(acting.toasts.map(({ text, bad }) => [text, bad])).toEqual([['Only partly undone. web: disk root is made anew, blank: what was on it is not back.', true]])
})

it('asks before it takes back what came after', async () => {
  answer({ db: later })
  await undo([web, db])
  expect(acting.toasts).toEqual([])
  expect(acting.act).toMatchObject({ about: expect.stringContaining('db'), steps: [{ name: 'db', change: { path: '/v1/revert/vm/db', body: { to: 7 }, ifMatch: undefined } }] })
  expect(acting.act?.command?.(acting.act.steps[0]!, {})).toEqual(['revert', 'vm/db', '--to', '7', '--tenant', 'shop'])
})

it('says what else went wrong', async () => {
  answer({ web: { code: 'conflict', message: 'its guest runs' }, db: later })
  await expect(undo([web, db])).rejects.toThrow('its guest runs')
  expect(acting.act?.steps.map(({ name }) => name)).toEqual(['db'])
})
