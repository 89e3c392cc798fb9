import { expect, it, vi } from 'vitest'
import { Problem } from './client'

vi.hoisted(() => vi.stubGlobal('location', new URL('https://panel.test/')))

it('shows the hint of an override, and not the flag', () => {
  const override = { option: 'force', hint: 'move it first' }
  const refusal = { code: 'conflict', kind: 'node', key: 'n1', message: 'holds a volume', next: 'retry with --force', override }
  const problem = new Problem({ ...refusal, detail: 'node/n1: holds a volume; retry with --force' })
  expect(problem.message).toBe('node/n1: holds a volume; move it first')
  expect(problem.body.next).toBe(override.hint)
  expect(new Problem({ message: '2 reasons', details: [refusal] }).options).toEqual(['force'])
})
