import type { Objects } from '../../api/client'

type Copy = Objects['DataCopy']

/** Mark is a point of the timeline, with the copies that are too close to be drawn apart, newest first. */
export interface Mark {
  slot: number // 0 is the present
  copies: [Copy, ...Copy[]]
}

export interface Timeline {
  lanes: { kind: string; marks: Mark[] }[]
  /** slotOf places an age in seconds. The result is beyond the last slot for an age that the timeline does not reach. */
  slotOf: (age: number) => number
}

const spanMin = 7 * 86_400 // seconds that the timeline covers at least
const unit = 30 // seconds, above which the scale is logarithmic

/** timelineOf has one lane for each kind of copy. Its scale is logarithmic, because retention keeps fewer copies the older they are. */
export function timelineOf(copies: readonly Copy[], slots: number, now: number): Timeline {
  const ageOf = (copy: Copy): number => (copy.current ? 0 : copy.time ? Math.max(0, now - Date.parse(copy.time)) / 1000 : Infinity)
  const span = Math.max(spanMin, ...copies.map(ageOf).filter(Number.isFinite))
  const slotOf = (age: number): number => Math.round(((slots - 1) * Math.log1p(age / unit)) / Math.log1p(span / unit))
  const lanes = new Map<string, Mark[]>()
  for (const copy of copies.toSorted((a, b) => ageOf(a) - ageOf(b))) {
    const slot = slotOf(Math.min(span, ageOf(copy)))
    const marks = lanes.get(copy.kind) ?? []
    if (marks[0]?.slot === slot) marks[0].copies.push(copy)
    else marks.unshift({ slot, copies: [copy] })
    lanes.set(copy.kind, marks)
  }
  return { lanes: [...lanes].map(([kind, marks]) => ({ kind, marks })).sort((a, b) => b.kind.localeCompare(a.kind)), slotOf }
}
