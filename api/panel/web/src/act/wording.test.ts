import { expect, it } from 'vitest'
import { plain, plainError, splitHostCommand, verbatim, withoutCommands } from './wording'

it.each([
  ['debvisor did not; move it (debvisor volume move), or run: debvisor vm set a --labels b=c; then wait', 'debvisor did not; move it; then wait'],
  ['is full; see: debvisor pool list', 'is full'],
  ['stop the VM first: debvisor vm stop db', 'stop the VM first'],
  ['is protected; first run: debvisor vm unprotect db --tenant a', 'is protected; first unprotect the VM'],
  ['exists; choose another name with --as', 'exists; choose another name'],
  ['holds a volume; retry with --force', 'holds a volume'],
  ['empty; set with --property KEY=VALUE: a, b', 'empty; set: a, b'],
  ['needs --all-disks', 'needs “all disks”'],
  ['To copy it, run: debvisor backup restore b --name NEW. Then keep it.', 'Then keep it.'],
  ['has the name "--a" or a--b', 'has the name "--a" or a--b'],
])('shows %s without commands and flags', (text, want) => expect(withoutCommands(text)).toBe(want))

it('puts kinds and known fields into words, but not the text of users', () => {
  const labels = { keep_last: 'Keep last' }
  expect(plain('backup_policy default/a needs keep_last', labels)).toBe('backup policy a needs Keep last')
  const own = 'is "vm keep_last", in /srv/backup_store with keep_last=1 and my_label'
  expect(plain(own, labels)).toBe(own)
})

it('keeps the identifiers of an error that are to be typed', () => {
  expect(plainError(`needs full_within or ${verbatim('on_failure')}`)).toBe('needs full within or "on_failure"')
  expect(plainError('set outbound_allow in agent.hcl')).toBe('set outbound_allow in agent.hcl')
})

it('keeps a command for a host exactly as it is', () => {
  const command = "debvisor local setup-ha --config '/srv/my agent.hcl'"
  expect(splitHostCommand(`run there as root: ${command}`)).toEqual({ prose: 'run there as root:', command })
  expect(splitHostCommand('run: debvisor cluster setup-ha').command).toBeUndefined()
})
