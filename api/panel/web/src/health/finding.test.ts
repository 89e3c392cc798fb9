import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import type { Objects } from '../api/client'
import type { Condition } from '../parts/condition'
import titles from '../texts/en/conditions'
import { fromAlerts, fromCondition, fromConditions, groupsOf, readable } from './finding'
import { remedyOf } from './remedy'
import { verdictOf } from './verdict'

const finding = (code: string, name: string, more: Partial<Condition> = {}) =>
  fromCondition({ kind: 'vm', name, code, state: 'failing', severity: 'warning', reason: 'why', ...more })

it('has a short title for every code of the server', () => {
  const source = readFileSync(new URL('../../../../conditioncode.go', import.meta.url), 'utf8')
  const codes = [...source.matchAll(/^\t\w+ += "(\w+)"/gm)].map((found) => found[1])
  codes.push('fallback_link_not_set_up', 'ha_not_set_up') // internal/service/ha declares them
  codes.push('peer_leases_not_set_up') // internal/service/peerlease declares it
  expect(Object.keys(titles).sort()).toEqual(codes.sort())
  expect(Object.values(titles).flat().filter((title) => title.length > 36)).toEqual([])
})

const failing = (code: string, name: string, more: Partial<Condition> = {}): Condition =>
  ({ kind: 'vm', name, code, state: 'failing', severity: 'warning', reason: 'why', ...more })
const names = (findings: { name: string }[]) => findings.map(({ name }) => name).join(' ')
const outage = fromConditions([
  failing('node_unhealthy', 'node2'),
  failing('vm_down', 'web'),
  failing('vm_down', 'db'),
  failing('backup_failed', 'nas', { cause: 0, severity: 'critical' }),
  failing('backup_failed', 'shop', { cause: 3 }),
  failing('job_failed', 'explained', { state: 'unknown', cause: 0 }),
  failing('job_failed', 'new', { state: 'unknown' }),
  failing('alerts_not_set_up', 'here', { state: 'unknown', not_set_up: true }),
])

it('lists each problem once, under its cause, which is as serious as its effects', () => {
  const lines = groupsOf(outage).map(({ level, findings, effects }) => [level, names(findings), names(effects)])
  expect(lines).toEqual([['critical', 'node2', 'nas shop'], ['warning', 'web db', ''], ['unknown', 'new', '']])
})

it('lists an effect whose cause is shown elsewhere', () => {
  const [first] = groupsOf(outage.slice(1))
  expect([names(first!.findings), names(first!.effects)]).toEqual(['nas', 'shop'])
})

it('is green only if nothing is failing, firing, unknown or missing', () => {
  const alerts = fromAlerts([{ name: 'a', rule: 'busy', state: 'firing', severity: 'critical', summary: '' } as Objects['Alert']])
  expect(verdictOf([], true, true).level).toBe('ok')
  expect(verdictOf([], false, true).level).toBe('warning')
  expect(verdictOf([], true, false).level).toBe('notice')
  expect(verdictOf([finding('job_failed', 'new', { state: 'unknown' })], true, true).level).toBe('unknown')
  expect(verdictOf([finding('receiver_failed', 'mail')], true, true).level).toBe('warning')
  expect(verdictOf([finding('receiver_failed', 'mail'), ...alerts], true, true).level).toBe('critical')
})

it('keeps the tenant of advice, and opens no dialog that would drop a flag', () => {
  expect(remedyOf({ words: ['vm', 'recover', 'db'], tenant: 'shop' })?.run).toBeDefined()
  expect(remedyOf({ words: ['vm', 'recover', 'db', '--from', 'standby'], tenant: 'shop' })?.href).toBe('/vms/shop/db/copies')
  expect(remedyOf({ words: ['budget', 'set', 'q1', '--month', 'AMOUNT'], tenant: 'shop' })?.href).toBe('/edit/budget/shop/q1')
  expect(remedyOf({ words: ['vm', 'recover', '--lost'] })).toBeUndefined()
  expect(remedyOf({ words: ['vm', 'adopt-disks', 'db', '--keep-restored'] })?.run).toBeDefined()
  expect(remedyOf({ words: ['vm', 'adopt-disks', 'db', '--as', 'NAME'] })).toBeUndefined()
  expect(remedyOf({ words: ['vm', 'adopt-disks', 'db', '--disk', 'root'] })?.run).toBeDefined()
  expect(remedyOf(undefined)).toBeUndefined()
})

it('leaves names and commands in a sentence as they are', () => {
  expect(readable('vm default/web and vm shop/db')).toBe('VM web and VM shop/db')
  expect(readable('node1 is unreachable')).toBe('node1 is unreachable')
})
