import { expect, it } from 'vitest'
import { type Condition, repairOf } from './condition'

it('offers a repair only for advice that is a request', () => {
  const advice = { manual: 'Free space.', command: 'debvisor backup create db --store vault --tenant shop' }
  expect(repairOf({ name: 'db', advice } as Condition)).toBeUndefined()

  const action = { label: 'Back up now', method: 'POST', path: '/v1/vms/db/backup', tenant: 'shop', body: '{"store":"vault"}' }
  expect(repairOf({ name: 'db', advice: { ...advice, action } } as Condition)).toMatchObject({
    about: advice.manual,
    steps: [{ change: { method: 'POST', path: action.path, query: { tenant: 'shop' }, body: { store: 'vault' } } }],
  })
})
