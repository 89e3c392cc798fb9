import { expect, it, vi } from 'vitest'
import type { Objects } from '../../api/client'
import type { Condition } from '../../parts/condition'
import { titleOf } from '../tasks/title'
import { dialogOf, haSetup } from './setupha'
import { progressOf } from './updates'

const go = vi.hoisted(() => vi.fn())
vi.mock('../../route.svelte', () => ({ route: { go } }))
vi.mock('../../live/polled.svelte', () => ({}))

it('shows the progress only if the setup has started a task', () => {
  haSetup().then?.([{}], {})
  expect(go).not.toHaveBeenCalled()
  haSetup().then?.([{ task: { name: 't' } }], {})
  expect(go).toHaveBeenCalledWith('/updates')
})

it('opens the setup for a condition, after its manual step', () => {
  const action = { label: 'Set up HA', method: 'POST', path: '/v1/cluster/setup-ha' }
  const condition = { name: 'node2', state: 'failing', advice: { action, manual: 'Stop the other program.' } } as Condition
  expect(dialogOf(condition)).toMatchObject({ title: 'Set up HA', about: 'Stop the other program.', choices: [{ name: 'unmovable' }] })
  expect(dialogOf({ ...condition, advice: { action: { ...action, path: '/v1/other' } } })?.choices).toBeUndefined()
})

it('never labels the setup as an update of packages', () => {
  const task = { name: 'setup', verb: 'node.update', args: { scope: 'ha' } } as Objects['Task']
  const running = { task: 'setup', state: 'running', args: { scope: 'ha' } } as Objects['RollingUpdate']
  const later = { task: 'later', state: 'running', args: {} } as Objects['RollingUpdate']
  const host = (phase: string, task = 'setup') => ({ progress: { task, phase, phase_at: '2027-01-01' } }) as Objects['HostUpdates']
  const phases = ['download', 'drain', 'upgrade'].map((phase) => progressOf(host(phase), running).text)
  expect(phases).toEqual(['Setting up HA', 'Draining', 'Setting up HA'])
  expect(progressOf(host('done'), later, [task]).text).toMatch(/^HA set up /)
  expect(progressOf(host('done', 'earlier'), running, [task]).text).toMatch(/^Updated /)
  expect(progressOf(host('download', 'later'), later, [task]).text).toBe('Downloading')
  expect([task, { ...task, args: {} }].map(titleOf)).toEqual(['Set up HA', 'Update hosts'])
})
