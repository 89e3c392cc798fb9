import { expect, it } from 'vitest'
import type { Guest } from '../pages/vms/guest'
import { type Grouping, groupsOf, keepingTab, linesOf, remember } from './resources'

const guest = (name: string, tenant: string, owner?: string, labels?: Record<string, string>): Guest => ({
  vm: { name, tenant, labels, cpus: 1, memory_bytes: 1 },
  instance: owner ? { name, vm: name, owner, state: 'running' } : undefined,
})
const guests = [guest('web-10', 'shop', 'node2', { env: 'prod', app: 'web' }), guest('web-2', 'shop', 'node2', { env: 'prod' }), guest('new', 'lab')]
const counts = (by: Grouping, always?: string[]) => groupsOf(guests, by, always).map((group) => `${group.name} ${group.running}/${group.guests.length}`)

it('groups and counts VMs, with the ungrouped ones last', () => {
  expect(counts('node', ['node1'])).toEqual(['node1 0/0', 'node2 2/2', ' 0/1'])
  expect(counts('tenant')).toEqual(['lab 0/1', 'shop 2/2'])
  expect(counts('label')).toEqual(['app=web 1/1', 'env=prod 2/2', ' 0/1'])
})

it('lists the VMs of open groups only', () => {
  const lines = linesOf(groupsOf(guests, 'tenant'), ({ name }) => name === 'shop')
  expect(lines.map((line) => `${line.position} ${line.guest?.vm.name ?? line.group.name}`)).toEqual(['1 lab', '2 shop', '1 web-2', '2 web-10'])
})

it('remembers a bounded number of groups', () => {
  let choices: Record<string, boolean> = {}
  for (let i = 0; i < 300; i++) choices = remember(choices, `label:${i}`, true)
  expect(Object.keys(choices)).toHaveLength(200)
  expect(remember(choices, 'label:299', false)['label:299']).toBe(false)
})

it('keeps the tab between objects of one kind', () => {
  expect(keepingTab('/vms/shop/db', '/vms/lab/web/disks')).toBe('/vms/shop/db/disks')
  expect(keepingTab('/vms/shop/db', '/vms/lab/web/edit')).toBe('/vms/shop/db')
  expect(keepingTab('/nodes/node1', '/vms/lab/web/disks')).toBe('/nodes/node1')
})
