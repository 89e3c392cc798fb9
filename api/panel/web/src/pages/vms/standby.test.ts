import { expect, it } from 'vitest'
import type { Objects } from '../../api/client'
import type { Draft } from '../../parts/form'
import { edited, sectionsOf, startOf, withoutHidden } from './settings'

const inputs = sectionsOf([]).flatMap((section) => section.inputs)

function saved(standby: Objects['VM']['standby'], typed: Draft) {
  const vm = { name: 'db', cpus: 1, memory_bytes: 1 << 30, standby }
  const draft = { ...startOf(inputs, vm), ...typed }
  return withoutHidden(edited(inputs, draft, vm).object, draft).standby
}

it('keeps a standby without settings, and a wait of zero', () => {
  expect(saved(undefined, {})).toBeUndefined()
  expect(saved(undefined, { standby: 'on' })).toEqual({})
  expect(saved({ rpo_ns: 60e9 }, { 'standby.rpo_ns': '' })).toEqual({})
  expect(saved({ node: 'b' }, { 'standby.wait_ns': '0s' })).toEqual({ node: 'b', wait_ns: 0 })
  expect(saved({ rpo_ns: 60e9 }, { standby: '', 'standby.rpo_ns': '2m' })).toBeUndefined()
})
