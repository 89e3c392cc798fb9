import { expect, it } from 'vitest'
import { wordsOf } from './fields'

it('says fields and kinds in words, with or without a text of their own', () => {
  const said = {
    registered_at: 'registered',
    unschedulable: 'cordoned',
    'capacity.memory_bytes': 'capacity: memory',
    'disks[1].size_bytes': 'disk 2: size',
    'nics[0].addresses[2]': 'network interface 1: address 3',
    read_bytes_per_second_max: 'read max',
    never_heard_of: 'never heard of',
    api_key: 'API key',
  }
  expect(Object.keys(said).map(wordsOf)).toEqual(Object.values(said))
})

it('leaves names as somebody gave them', () => {
  expect(['labels.my_vm.example/tier_at', 'placement.anti_affinity.cpu'].map(wordsOf)).toEqual(['labels: my_vm.example/tier_at', 'placement: anti affinity: cpu'])
})
