import { expect, it } from 'vitest'
import { partsOf, plain, plainError } from './wording'

it('leaves the commands in a sentence as they are', () => {
  const parts = partsOf('debvisor did not; move it (debvisor volume move), or run: debvisor vm set a --labels b=c,d=e; then wait')
  const literal = parts.filter((part) => part.literal).map(({ text }) => text)
  expect(literal).toEqual(['debvisor volume move', 'debvisor vm set a --labels b=c,d=e'])
})

it('puts kinds and known fields into words, but not the text of users', () => {
  const labels = { keep_last: 'Keep last' }
  expect(plain('backup_policy default/a needs keep_last', labels)).toBe('backup policy a needs Keep last')
  const own = 'is "vm keep_last", in /srv/backup_store with keep_last=1 and my_label'
  expect(plain(own, labels)).toBe(own)
})

it('names the object and the field of an error in words', () => {
  expect(plainError('vm/shop/a: disks[0].size_bytes: is 1', ['disks[0].size_bytes'])).toEqual(['VM shop/a: disk 1: size: is 1'])
})
