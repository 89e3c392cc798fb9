import { expect, it } from 'vitest'
import type { Deed } from '../pages/area'
import synonyms from '../texts/en/search'
import { type Entry, search } from './search'

const run = (): void => {}
const entry = (title: string, words?: string): Entry => ({ group: '', title, about: '', words, icon: 'vm', run })
const deed = (title: string, synonyms = '', fits?: Deed['fits']): Deed => ({ title, synonyms, fits, icon: 'vm', run })
const sources = [
  {
    entries: [entry('web-10', '10.0.0.10'), entry('web-1', '52:54:00:aa:bb:cc 10.0.0.1'), entry('stage')],
    deeds: [deed('Start', '', (name) => name !== 'web-1'), deed('Shut down', 'stop'), deed('Restart', 'reboot'), deed('Migrate')],
  },
  { entries: [entry('node1')], deeds: [deed('Drain', 'maintenance')] },
]
const pages = Object.entries(synonyms).map(([path, words]) => entry(path, words))
const titles = (query: string): string[] => search(query, sources, pages).map(({ title }) => title)

it.each([
  ['migrate web-1', 'Migrate web-1'],
  ['web-1 migrate', 'Migrate web-1'],
  ['drain node1', 'Drain node1'],
  ['maintenance node1', 'Drain node1'],
  ['reboot web', 'Restart web-10'],
  ['Shut down web-1', 'Shut down web-1'],
  ['stop st', 'Shut down stage'],
  ['stop 10.0.0.1', 'Shut down web-1'],
  ['reboot', 'Restart web-10'],
  ['web', 'web-10'],
  ['web-1', 'web-1'],
  ['10.0.0.1', 'web-1'],
  ['52-54-00-AA-BB-CC', 'web-1'],
  ['maintenance', '/nodes'],
  ['template', '/images'],
  ['iso', '/images'],
  ['2fa', '/account'],
  ['ipmi', '/boards'],
])('finds %s first as %s', (query, first) => expect(titles(query)[0]).toBe(first))

it('does not offer another VM when the named one cannot do it', () => {
  expect(titles('start web-1')).toEqual([])
})
