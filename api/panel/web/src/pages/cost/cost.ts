import type { Objects } from '../../api/client'
import { money } from '../../format'
import type { Cell } from '../../parts/Rows.svelte'
import { wordsOf } from '../../parts/fields'
import t from '../../texts/en/cost'

export const cells = (...texts: (string | number | undefined)[]): Cell[] => texts.map((text) => ({ text }))

/** known writes a measurement. One that is absent is not zero. */
export const known = (value?: number | null): string => value?.toLocaleString('en', { maximumFractionDigits: 3 }) ?? t.unknown

/** months lists the current month in UTC and those before it, as 2027-01. */
export function months(count: number): string[] {
  const now = new Date()
  return Array.from({ length: count }, (_, back) =>
    new Date(Date.UTC(now.getUTCFullYear(), now.getUTCMonth() - back)).toISOString().slice(0, 7),
  )
}

/** lineName is the name of a group in a report. */
export function lineName(by: string, key: string): string {
  return key.replace(by === 'vm' ? /^vm\// : /^$/, '') || (by === 'node' ? t.notRunning : t.noLabel)
}

export function rateText(rate?: Objects['PriceRate']): string {
  const { from: _, pools, ...prices } = rate ?? {}
  const named = Object.entries(prices).map(([field, price]) => [wordsOf(field), price])
  return [...named, ...Object.entries(pools ?? {})].map((pair) => pair.join(' ')).join(', ')
}

export const priced = (amount: string | undefined, currency?: string): string => (currency && amount ? money(amount, currency) : t.noPrice)
