import { expect, it, vi } from 'vitest'
import { Problem, acceptLossHeader, consent, send } from './client'

vi.hoisted(() => vi.stubGlobal('location', new URL('https://panel.test/')))

it('shows the hint of an override, and not the flag', () => {
  const override = { option: 'force', hint: 'move it first' }
  const refusal = { code: 'conflict', kind: 'node', key: 'n1', message: 'holds a volume', next: 'retry with --force', override }
  const problem = new Problem({ ...refusal, detail: 'node/n1: holds a volume; retry with --force' })
  expect(problem.message).toBe('node n1: holds a volume; move it first')
  expect(problem.body.next).toBe(override.hint)
  expect(new Problem({ message: '2 reasons', details: [refusal] }).options).toEqual(['force'])
})

it('names the object and the fields of an error in words, and keeps the original', () => {
  const refusal = { kind: 'vm', key: 'shop/a', field: 'disks[0].size_bytes', message: 'needs url_secret', next: 'retry with --force' }
  const problem = new Problem({ ...refusal, hint: 'retry' })
  expect(problem.message).toBe('VM shop/a: disk 1: size: needs URL secret; retry')
  expect(problem.original).toContain('--force')
})

it('words a quota from its code and field', () => {
  const problem = new Problem({ code: 'limit', kind: 'tenant', key: 'acme', field: 'quota.cpus', message: 'any words', allowed: '4' })
  expect(problem.message).toBe('Tenant acme has too little quota for CPUs. It may use 4')
})

it('omits a next step that is only a command', () => {
  const refusal = { message: 'is full', next: 'see: debvisor pool list' }
  expect(new Problem({ ...refusal, command: { words: ['pool', 'list'] } }).message).toBe('is full')
  expect(new Problem(refusal).message).toBe('is full; see: debvisor pool list')
})

it.each([true, false])('repeats a change that loses data only if the user accepts that: %s', async (accepted) => {
  const refusal = { code: 'conflict', message: 'loses data', override: { option: 'accept_data_loss' }, details: [{ message: 'backup a' }] }
  const sent: (string | undefined)[] = []
  vi.stubGlobal('fetch', async (_: string, { headers }: { headers: Record<string, string> }) => {
    sent.push(headers[acceptLossHeader])
    return headers[acceptLossHeader] ? Response.json({}) : Response.json(refusal, { status: 409 })
  })
  consent.ask = vi.fn(async () => accepted)
  const [outcome] = await Promise.allSettled([send({ method: 'PATCH', path: '/v1/backup_policies/nightly', body: { keep_last: 1 } })])
  expect(consent.ask).toHaveBeenCalledExactlyOnceWith(['backup a'])
  expect(sent).toEqual(accepted ? [undefined, 'true'] : [undefined])
  expect(outcome.status).toBe(accepted ? 'fulfilled' : 'rejected')
})
