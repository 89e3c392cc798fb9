import { expect, it } from 'vitest'
import { verbatim } from '../parts/labels'
import { plain, plainError } from './wording'

it('puts kinds and known fields into words, but not the text of users', () => {
  const labels = { keep_last: 'Keep last' }
  expect(plain('backup_policy default/a needs keep_last', labels)).toBe('backup policy a needs Keep last')
  const own = 'is "vm keep_last", in /srv/backup_store with keep_last=1 and my_label'
  expect(plain(own, labels)).toBe(own)
})

it('keeps the identifiers of an error that are to be typed', () => {
  expect(plainError(`needs full_within or ${verbatim('on_failure')}`)).toBe('needs full within or "on_failure"')
  expect(plainError('set outbound_allow in agent.hcl')).toBe('set outbound_allow in agent.hcl')
})
