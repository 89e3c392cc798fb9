import { expect, test } from 'vitest'
import { sentenceOf } from './change'

const vm = (action?: string, more = {}) => ({ kind: 'vm', key: 'default/web', name: 'web', action, ...more })
const row = (after: object, before?: object) => [{ kind: 'vm', key: 'default/web', before, after }]

test.each([
  ['vm.rename', { subjects: [vm('rename', { former_name: 'shop' })] }, 'renamed VM shop to web'],
  ['vm.put', { subjects: [vm('create')], changes: row({ disks: [{ source: 'root' }] }) }, 'created the VM clone web'],
  ['vm.put', { subjects: [vm('update')], changes: row({ memory_bytes: 1, modified: 9 }, {}) }, 'changed VM web (memory)'],
  ['vm.power', { subjects: [vm('update')], changes: row({ power: 'off' }, {}) }, 'stopped VM web'],
  ['vm.delete', { subjects: [vm('delete', { key: 'acme/web' })] }, 'deleted VM acme/web'],
  ['vm.delete', { subjects: [vm()], code: 'conflict' }, 'tried to delete VM web'],
  ['trash.restore', { subjects: [vm('create')] }, 'restored the deleted VM web'],
  ['backup.restore', { subjects: [vm('create')] }, 'restored a backup as web'],
  ['instance.pause', { subjects: [vm()] }, 'paused VM web'],
  ['credential.password', { subjects: [{ kind: 'user', key: 'ada', name: 'ada' }] }, 'set the password of ada'],
  ['task.submit', { subjects: [vm(undefined, { task: 'vm.backup' })] }, 'requested “Back up VM” for web'],
  ['apply', { subjects: [vm('create'), vm('update')], subjects_more: 5 }, 'created VM web and 6 more'],
  ['vm.put', {}, 'vm.put'],
])('%s says what the user did', (op, record, want) => {
  const { did, name, detail } = sentenceOf({ op, ...record } as never)
  expect([did, name, detail].join(' ').trim()).toBe(want)
})
