import { expect, test } from 'vitest'
import { sentenceOf } from './change'

const row = (name: string, more = {}) => ({ id: name, name, ...more })
const made = (kind: string, name: string, more = {}) => ({ kind, key: `default/${name}`, after: row(name, more) })
const gone = (kind: string, name: string, more = {}) => ({ kind, key: `default/${name}`, before: row(name, more) })
const edit = (kind: string, name: string, more = {}) => ({ ...gone(kind, name), ...made(kind, name, { modified: 9, ...more }) })
const disk = { id: 'disk', owner_vm: 'web' }
const rename = [gone('volume', 'web-root', disk), made('volume', 'shop-root', disk), gone('vm', 'web'), made('vm', 'shop', { id: 'web' })]

test.each([
  ['vm.rename', rename, 'renamed VM web to shop'],
  ['apply', [...rename, edit('instance', 'web')], 'renamed VM web to shop'],
  ['vm.put', [made('replica', '131b'), made('vm', 'copy', { disks: [{ source: 'web-root' }] })], 'created the VM clone copy'],
  ['vm.put', [edit('vm', 'web', { memory_bytes: 1 })], 'changed VM web (memory)'],
  ['vm.power', [edit('vm', 'web', { power: 'off' })], 'stopped VM web'],
  ['vm.delete', [made('trash', 'web.vm.4'), gone('volume', 'web-root'), gone('vm', 'web')], 'deleted VM web'],
  ['trash.restore', [gone('trash', 'data.volume.4'), made('volume', 'data')], 'restored the deleted volume data'],
  ['backup.restore', [made('volume', 'web-root', disk), made('vm', 'web')], 'restored a backup as web'],
  ['job.execute', [edit('job_state', 'dump'), made('job_run', 'dump.1')], 'ran job dump'],
  ['instance.pause', [edit('instance', '131b', { vm: 'default/web' })], 'paused VM web'],
  ['task.submit', [made('backup', 'b'), made('task', 't', { verb: 'vm.backup', object: 'default/web' })], 'requested “Back up VM” for web'],
  ['apply', [made('job_state', 'a'), made('job', 'a'), made('volume', 'web-root', disk), made('vm', 'web')], 'created VM web and 1 more'],
])('%s says what the user did', (op, changes, want) => {
  const { did, name, detail } = sentenceOf({ op, changes } as never)
  expect([did, name, detail].join(' ').trim()).toBe(want)
})
