import { expect, it, vi } from 'vitest'

const stub = vi.hoisted(() => {
  const fetch = vi.fn()
  vi.stubGlobal('location', { origin: 'https://node1' })
  vi.stubGlobal('fetch', fetch)
  return fetch
})
const { store } = await import('./beside')

const secret = { name: 'win.password', description: 'Password of win' }
const vm = { method: 'POST', path: '/v1/vms', body: { name: 'win' } } as const

/** answer refuses the plan of both, or that of the secret alone, with these codes. It returns the requests that stored a value. */
function answer(refused: { both?: string; alone?: string }): string[] {
  const stored: string[] = []
  stub.mockImplementation(async (request: Request | string) => {
    const url = new URL(typeof request === 'string' ? request : request.url, location.origin)
    let code
    if (url.pathname === '/v1/plan') code = refused.both
    else if (url.searchParams.has('plan')) code = refused.alone
    else stored.push(url.pathname)
    return Response.json(code ? { code, message: code } : {}, { status: code ? 400 : 200 })
  })
  return stored
}

it('stores the secret of an object that the cluster would accept', async () => {
  const stored = answer({})
  await store(secret, 'value', vm)
  expect(stored).toEqual(['/v1/secrets/win.password/value'])
})

it('stores it for a role that may not plan secrets', async () => {
  const stored = answer({ both: 'forbidden', alone: 'forbidden' })
  await store(secret, 'value', vm)
  expect(stored).toEqual(['/v1/secrets/win.password/value'])
})

it.each([
  { both: 'quota_exceeded' },
  { both: 'forbidden' },
  { both: 'quota_exceeded', alone: 'unavailable' },
])('stores nothing after the refusals %o', async (refused) => {
  const stored = answer(refused)
  await expect(store(secret, 'value', vm)).rejects.toMatchObject({ code: refused.both })
  expect(stored).toEqual([])
})
