import type { Objects } from '../../api/client'
import type { Tone } from '../../parts/tone'
import t from '../../texts/en/audit'
import { type Sentence, requestSentence, sentenceOf } from '../overview/change'

type Record_ = Objects['TaggedRecord']

/** Line is one thing that happened: a change, or requests that changed nothing. */
export interface Line {
  key: string
  index: number
  time: string
  by: string
  op: string
  action: Sentence
  outcome: string
  from: string
}

/** askedOf is what of an address the journal is asked for. It is a text: it stays the same where another part of the address changes. */
export function askedOf(address: URLSearchParams, fields: readonly string[]): string {
  return new URLSearchParams(fields.map((field) => [field, address.get(field) ?? (field === 'since' && !address.get('name') ? '24h' : '')])).toString()
}

/** entriesOf lists the actions in a record, which can hold many requests. */
export function entriesOf(record: Record_): Line[] {
  const { index, time, access } = record
  if (!access) {
    const { by = '', op, code = 'done' } = record
    return [{ key: String(index), index, time, by, op, action: sentenceOf(record), outcome: code, from: record.origin?.from ?? '' }]
  }
  const requests = (access.items ?? []).map(({ time, by, kind, verb, object, code, count, from = '' }, i): Line => {
    const subject = record.subjects?.[i] ?? { kind, name: object, action: verb }
    const action = { ...requestSentence(subject, !!code), detail: count > 1 ? `× ${count}` : undefined }
    return { key: `${index}.${i}`, index, time, by: by || t.strangers, op: `${kind}.${subject.action}`, action, outcome: code ?? 'done', from }
  })
  const strangers = (access.strangers ?? []).map((some): Line => {
    const action = { did: some.class, name: '', detail: `× ${some.count}` }
    return { key: `${index}.${some.class}`, index, time, by: t.strangers, op: '', action, outcome: 'refused', from: '' }
  })
  return [...requests, ...strangers]
}

/** isRoutine reports whether a line is the cluster's own successful work, such as a node's report. */
export const isRoutine = ({ by, outcome }: Line): boolean => outcome === 'done' && (!by || by === 'control' || by.startsWith('node:'))

export function toneOf(outcome: string): Tone {
  return outcome === 'done' ? 'good' : outcome === 'forbidden' || outcome === 'refused' || outcome === 'unauthenticated' ? 'bad' : 'warn'
}

/** controls are what records can be evidence for, as the API names them. */
export const controls = [
  ...['A.5.15', 'A.5.16', 'A.5.17', 'A.5.18', 'A.8.2', 'A.8.5', 'A.8.13', 'A.8.15', 'A.8.24', 'A.8.32'].map((one) => `iso27001:${one}`),
  ...['AC-2', 'AC-3', 'AC-6', 'AC-12', 'AU-6', 'CM-3', 'CP-9', 'IA-2', 'IA-5', 'SC-12'].map((one) => `nist-800-53:${one}`),
  ...['2', '3', '4', '5', '7'].map((one) => `pci-dss:10.2.1.${one}`),
  ...['32.1.a', '32.1.c', '32.4', '5.1.f', '5.2'].map((one) => `gdpr:${one}`),
  ...['308.a.4', '308.a.7.ii.A', '312.a.1', '312.a.2.iv', '312.b', '312.d'].map((one) => `hipaa:164.${one}`),
  ...['A1.2', 'CC6.1', 'CC6.2', 'CC6.3', 'CC7.2', 'CC8.1'].map((one) => `soc2:${one}`),
]
