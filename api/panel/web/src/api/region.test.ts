import { expect, test } from 'vitest'
import { inRegion } from './region'

test('objects come from the shown region, and the account from the own one', () => {
  expect(inRegion('/v1/vms?tenant=*', '')).toBe('/v1/vms?tenant=*')
  for (const path of ['/v1/vms?tenant=*', '/v1/sessions/s1', '/v1/factors/ann']) expect(inRegion(path, 'west')).toBe(`/v1/regions/west/api${path}`)
  for (const path of ['/v1/session', '/v1/sessions', '/v1/factor/confirm', '/v1/notifications?index=4']) expect(inRegion(path, 'west')).toBe(path)
})
