import { expect, it, vi } from 'vitest'

vi.stubGlobal('location', { pathname: '/', search: '' })
vi.stubGlobal('addEventListener', () => {})
vi.stubGlobal('document', { addEventListener: () => {} })
const { Manual } = await import('./guides')

const page = (name: string, title: string, ...sections: string[]) =>
  ({ path: `guide/${name}.html`, title, sections: sections.map((one) => ({ id: one.toLowerCase(), title: one })) })
const manual = new Manual([
  page('hardware', 'Stable virtual hardware'),
  page('high-availability', 'High availability (HA)', 'Timeouts'),
  page('vms', 'Create and change VMs', 'Pause'),
  page('snapshots', 'Snapshots'),
  page('audit', 'Audit log'),
  page('pools', 'Storage pools'),
])

it.each([
  ['/vms', 'vms.html'],
  ['/vms/default/web', 'vms.html'],
  ['/vms/default/snapshots', 'vms.html'],
  ['/vms/default/web/snapshots', 'snapshots.html'],
  ['/audit/17', 'audit.html'],
  ['/audit/verify', 'audit.html#verify-and-export'],
  ['/new/pool', 'pools.html'],
  ['/objects/pool/-/fast/history', 'pools.html'],
])('links %s to %s', (path, guide) => expect(manual.ofPage(path)?.href).toBe(`/manual/guide/${guide}`))

it('has no link to a page that the site lacks', () => {
  expect(manual.ofPage('/trash')).toBeUndefined()
  expect(manual.ofPage('/no/such/page')).toBeUndefined()
  expect(manual.ofCondition('code_of_a_newer_node')).toBeUndefined()
})

it.each([
  ['HA', 'guide/high-availability.html'],
  ['snap', 'guide/snapshots.html'],
  ['pause vm', 'guide/vms.html#pause'],
  ['a&b c', 'search.html?q=a%26b+c'],
])('finds %s first in %s', (query, first) => expect(manual.search(query)[0]?.href).toBe(`/manual/${first}`))

it('finds nothing for a single letter', () => expect(manual.search(' s')).toEqual([]))
