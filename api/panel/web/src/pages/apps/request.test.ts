import { expect, it } from 'vitest'
import { changesOf, commandOf } from './request'

it('sends edits, and resets a variable that is set back to its default', () => {
  const declared = ['kept', 'reset', 'emptied', 'same', 'constructor'].map((name) => ({ name, default: '1' }))
  const edited = { reset: '1', emptied: '', same: '1', ofAnotherVersion: '5' }
  expect(changesOf(declared, edited, { kept: '1', reset: '2' })).toEqual({ variables: { emptied: '' }, unset: ['reset'] })
})

it('never shows a command that reads a file', () => {
  expect(commandOf('upgrade', 'default', 'db', { variables: { a: '@/key' } })).toBeUndefined()
})
