import { expect, it } from 'vitest'
import { operationsOf, withNames } from './records'

const stored = { name: 'shop-www-a', tenant: 'default', modified: 7, zone: 'shop', host: 'www', type: 'A', values: ['192.0.2.1'] }

it('never gives a new record the name of another one', () => {
  const added = { ...stored, name: '' }
  expect(withNames([added, added], [stored.name]).map(({ name }) => name)).toEqual(['shop-www-a-2', 'shop-www-a-3'])
})

it('writes only the changed records, at the revisions that were shown', () => {
  expect(operationsOf([stored], [{ ...stored }])).toEqual([])
  expect(operationsOf([stored], [{ ...stored, ttl_ns: 0 }])).toMatchObject([{ op: 'dns_record.put', body: { modified: 7 } }])
  expect(operationsOf([stored], [])).toMatchObject([{ op: 'dns_record.delete', body: { modified: 7 } }])
})
