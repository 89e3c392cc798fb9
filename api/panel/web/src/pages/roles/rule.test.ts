import { expect, it } from 'vitest'
import { sentence } from './rule'
import { wordsOf } from './words'

it('says a rule in words', () => {
  expect(sentence({ verbs: ['restart', 'console'], kinds: ['vm'], names: ['web-*'] })).toBe('Allows restart, console on vm, named web-*')
  expect(sentence({ verbs: ['*'], kinds: ['vm'], windows: ['Mon-Fri 08:00-18:00', 'Sat 10:00-12:00'] })).toBe('Allows everything on vm, during Mon-Fri 08:00-18:00 or Sat 10:00-12:00 UTC')
  expect(sentence({ effect: 'deny', verbs: ['*'], kinds: ['secret'], second_factor: 'absent' })).toBe('Denies everything on secret, without MFA')
})

it('finds the words of rules in the description of the API', () => {
  const route = (verb: string, kind: string) => ({ 'x-debvisor-verb': verb, 'x-debvisor-kind': kind })
  expect(wordsOf({ paths: { '/a': { get: route('read', 'vm'), put: route('update', 'vm') }, '/b': { get: {} } } })).toEqual({ verbs: ['plan', 'read', 'update'], kinds: ['vm'] })
})
