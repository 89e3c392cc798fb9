import { describe, expect, it, vi } from 'vitest'
import { ago, bytes, duration, localTimes, moment, parseBytes, percent, plural, shell, span, valueText } from './format'

describe('sizes', () => {
  it('are written in the largest unit that fits', () => {
    expect([0, 512, 1024, 1536, 2 ** 30, 150 * 2 ** 30, 3.25 * 2 ** 40].map((n) => bytes(n))).toEqual(['0 B', '512 B', '1 KiB', '1.5 KiB', '1 GiB', '150 GiB', '3.3 TiB'])
    expect(bytes(undefined)).toBe('–')
  })
  it('are read as people write them', () => {
    expect(['2 GiB', '512m', '1.5t', '1,5 GB', '100'].map(parseBytes)).toEqual([2 ** 31, 2 ** 29, 1.5 * 2 ** 40, 1.5 * 2 ** 30, 100])
    expect(['2Gi', '10g', '0,125 GiB'].map(parseBytes)).toEqual([2 ** 31, 10 * 2 ** 30, 2 ** 27])
    expect(['1,024 GiB', '1.5'].map(parseBytes)).toEqual([undefined, undefined])
    expect(['', 'GiB', '-1', '2 XB'].map(parseBytes)).toEqual([undefined, undefined, undefined, undefined])
  })
})

describe('times', () => {
  const now = Date.UTC(2026, 0, 10, 12)
  it('are told from now', () => {
    expect(ago(now - 3 * 60_000, now)).toBe('3 min. ago')
    expect(ago(now - 500, now)).toBe('just now')
    expect(ago(now + 3 * 86_400_000, now)).toBe('in 3 days')
  })
  it('of Go that are zero are none', () => {
    expect([ago('0001-01-01T00:00:00Z'), moment('0001-01-01T00:00:00Z'), moment(undefined), moment('nonsense')]).toEqual(['–', '–', '–', '–'])
  })
  it('are those of the zone that the browser is in', async () => {
    const zone = process.env.TZ
    const seen: string[] = []
    for (const TZ of ['Asia/Tokyo', 'America/New_York']) {
      process.env.TZ = TZ
      vi.resetModules()
      seen.push((await import('./format')).moment('2026-01-10T20:00:00Z').replace(/\s/g, ' '))
    }
    if (zone === undefined) delete process.env.TZ
    else process.env.TZ = zone
    expect(seen).toEqual(['Jan 11, 2026, 05:00:00', 'Jan 10, 2026, 15:00:00'])
  })
  it('that passed have two units at most', () => {
    expect([0, 45, 200, 3600, 90_061].map(duration)).toEqual(['0 s', '45 s', '3 min 20 s', '1 h', '1 d 1 h'])
  })
  it('that were set are written whole', () => {
    expect([365 * 86_400, 2 * 365 * 86_400, 90 * 86_400, 86_400, 120, 5400, 90_061, 0.5, 0].map(span)).toEqual(['1 year', '2 years', '90 days', '1 day', '2 min', '1 h 30 min', '1 d 1 h 1 min 1 s', '500 ms', '0 s'])
  })
})

it('counts and shares', () => {
  expect([plural(1, 'VM'), plural(20_000, 'VM'), plural(2, 'copy', 'copies')]).toEqual(['1 VM', '20,000 VMs', '2 copies'])
  expect([percent(1, 3), percent(1, 0)]).toEqual(['33 %', '–'])
})

it('quotes what a shell would take apart', () => {
  expect(['web', 'a b', "it's", '$(reboot)', ''].map(shell)).toEqual(['web', "'a b'", "'it'\\''s'", "'$(reboot)'", "''"])
})

it('writes fields and sentences of the API for people', () => {
  expect([valueText('failover.expiry_ns', 9e9), valueText('renew_ns', 5e8), valueText('memory_bytes', 2 ** 30), valueText('cpus', 4)]).toEqual(['9 s', '500 ms', '1 GiB', '4'])
  expect([valueText('bandwidth_bytes_max', 2 ** 25), valueText('disks[0].read_bytes_per_second_max', 2 ** 20), valueText('downtime_limit_ms', 300)]).toEqual(['32 MiB', '1 MiB/s', '300 ms'])
  expect(localTimes('runs since 2026-01-02T03:04:05Z on node1')).toBe(`runs since ${moment('2026-01-02T03:04:05Z')} on node1`)
  expect(moment('2026-01-02T00:04:05Z')).not.toMatch(/[AP]M/)
})
