import { expect, it } from 'vitest'
import { bech32, newRecoveryKey } from './recoverykey'

it('encodes a key as age does', () => {
  const secret = bech32('age-secret-key-', new Uint8Array(32).fill(0x42))
  expect(secret).toBe('age-secret-key-1gfpyysjzgfpyysjzgfpyysjzgfpyysjzgfpyysjzgfpyysjzgfpq4egaex')
})

it('creates a different key each time', async () => {
  const key = await newRecoveryKey()
  expect(key.publicKey).toMatch(/^age1[a-z0-9]{58}$/)
  expect(key.secret).toMatch(/^AGE-SECRET-KEY-1[A-Z0-9]{58}$/)
  expect(await newRecoveryKey()).not.toEqual(key)
})
