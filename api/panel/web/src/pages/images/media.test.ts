import { expect, it } from 'vitest'
import { type Offer, headBytes, mediumOf, preselected, visible } from './media'

function head(...marks: [number, string][]): Uint8Array {
  const bytes = new Uint8Array(headBytes)
  for (const [at, text] of marks) bytes.set(Buffer.from(text, 'latin1'), at)
  return bytes
}

it('tells disks from ISOs, kernels and initrds', () => {
  expect(mediumOf(head([510, '\x55\xaa']))).toBe('disk')
  expect(mediumOf(head([510, '\x55\xaa'], [0x8001, 'CD001']))).toBe('iso')
  expect(mediumOf(head([510, '\x55\xaa'], [0x202, 'HdrS']))).toBe('kernel')
  expect(mediumOf(head([0x8001, 'BEA01']))).toBe('iso')
  expect(mediumOf(head([0, '\x1f\x8b']))).toBe('kernel')
  expect(mediumOf(new Uint8Array(3))).toBe('disk')
})

const offer = (name: string, more: Partial<Offer>): Offer => ({ name, label: name, origin: 'own', medium: 'disk', ready: true, created: 1, ...more })

it('preselects the newest own disk that is ready', () => {
  const unusable = [offer('failed', { ready: false, created: 9 }), offer('installer', { medium: 'iso', created: 9 })]
  expect(preselected(unusable, 'disk')).toBe('')
  expect(preselected([...unusable, offer('old', {}), offer('new', { created: 2 }), offer('theirs', { origin: 'shared', created: 3 })], 'disk')).toBe('new')
})

it('does not preselect the disk of an imported VM', () => {
  expect(preselected([offer('base', {}), offer('files-disk0', { imported: true, created: 2 })], 'disk')).toBe('base')
})

it('hides a catalog entry behind an image of the same name', () => {
  expect(visible([offer('debian-13', {}), offer('debian-13', { origin: 'catalog' })]).map(({ origin }) => origin)).toEqual(['own'])
})
