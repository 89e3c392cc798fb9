import { expect, it } from 'vitest'
import { naming } from './naming'

it('names the objects of a message once', () => {
  expect(naming('Started.', ['art'])).toBe('art: Started.')
  expect(naming('Saved web.', ['web'])).toBe('Saved web.')
  expect(naming('Started.', ['a', 'b', 'c', 'd', 'e'])).toBe('a, b, c and 2 more: Started.')
  expect(naming('Changed.', ['Password'])).toBe('Changed.')
})
