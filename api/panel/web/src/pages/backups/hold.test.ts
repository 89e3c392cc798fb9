import { expect, it } from 'vitest'
import { finishHold } from './hold'

it('reaches all copies in all regions, and reports a region that refuses', async () => {
  const asked: string[] = []
  const failed = await finishHold({ more: true, regions: ['east', 'west'] }, async (region) => {
    asked.push(region)
    if (region === 'east') throw new Error('forbidden')
    return { more: asked.length === 1 }
  })
  expect(asked).toEqual(['', '', 'east', 'west'])
  expect(failed).toEqual(['east'])
})
