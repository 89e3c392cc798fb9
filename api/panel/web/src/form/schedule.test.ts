import { expect, it } from 'vitest'
import { type Schedule, cronText, draftOfSchedule, scheduleIn, scheduleInputs } from './schedule'

const inputs = scheduleInputs({ once: true })

it.each<[Schedule, string]>([
  [{ cron: '5 0 * * *', time_zone: 'Asia/Tokyo' }, 'daily'],
  [{ cron: '30 22 * * Mon-Fri', time_zone: 'UTC' }, 'weekly'],
  [{ cron: '0 3 28 * *', time_zone: 'UTC' }, 'monthly'],
  [{ cron: '0 3 31 * *', time_zone: 'UTC' }, 'cron'],
  [{ cron: '0 3 1 * Mon', time_zone: 'UTC' }, 'cron'],
  [{ cron: '*/5 * * * *', time_zone: 'UTC' }, 'cron'],
  [{ every_ns: 90e9 }, 'interval'],
  [{ at: '2030-01-02T03:04:00.000Z' }, 'once'],
  [{}, ''],
])('shows %j as "%s", and returns it unchanged', (schedule, repeat) => {
  const draft = draftOfSchedule(schedule)
  expect(draft.repeat).toBe(repeat)
  expect(scheduleIn(inputs, draft)).toEqual({ schedule, errors: {} })
})

it('keeps the time zone of a backup window with an interval', () => {
  const schedule = { every_ns: 3600e9, time_zone: 'Asia/Tokyo' }
  expect(scheduleIn(scheduleInputs({ zoned: true }), draftOfSchedule(schedule)).schedule).toEqual(schedule)
})

it.each([['daily', 'time', ''], ['cron', 'cron', ' '], ['interval', 'every_ns', '0 hours'], ['once', 'at', '']])(
  'refuses an empty %s schedule instead of removing it',
  (repeat, field, text) => {
    const { schedule, errors } = scheduleIn(inputs, { ...draftOfSchedule({}), repeat, [field]: text })
    expect([schedule.incomplete, Object.keys(errors)]).toEqual([true, [field]])
  },
)

it('says simple cron expressions in words', () => {
  expect(['@daily', '0 4 * * 7', '0 4,16 * * *'].map(cronText)).toEqual(['Daily at 00:00', 'Sunday at 04:00', '0 4,16 * * *'])
})
