// The server words its notes and errors for the CLI and for files. These functions adapt them to a page.
import { kinds } from '../api/kinds'
import { localTimes } from '../format'
import { wordsOf } from '../parts/fields'
import t from '../texts/en/plans'

// This only decides the typeface, and keeps a command from being reworded. Links and buttons come from data: see links.ts.
const command = /((?<=: )debvisor [a-z](?:[^;,()\n]|,(?! ))*|(?<=\()debvisor [a-z][^()]*(?=\)))/
const kindPrefix = /(?<=^|: )([a-z_]+)\/(?=\S*: )/g
const quoted = /("[^"]*")/
const identifier = /(?<![\w/.=@-])[a-z][a-z\d]*(?:_[a-z\d]+)+(?![\w/=@-]|\.\w)/g

/** Part is a piece of a sentence: prose, or a command to copy. */
export interface Part {
  text: string
  literal?: boolean
}

function reword(prose: string, labels: Record<string, string>): string {
  const explained = t.terms.reduce((text, [term, words]) => text.replace(term, words), localTimes(prose))
  const nameOf = (name: string): string => labels[name] ?? t.settings[name] ?? (name in kinds ? wordsOf(name) : name)
  return explained.replace(identifier, nameOf).replaceAll(' default/', ' ')
}

/** partsOf puts kinds, terms and the fields in `labels` into words. Commands, quoted text and other identifiers stay as they are. */
export function partsOf(sentence: string, labels: Record<string, string> = {}): Part[] {
  return sentence.split(command).map((text, i) => {
    if (i % 2) return { text, literal: true }
    return { text: text.split(quoted).map((piece, at) => (at % 2 ? piece : reword(piece, labels))).join('') }
  })
}

/** capitalized changes only common first words, because any other may be a name. */
export function capitalized(sentence: string): string {
  return sentence.replace(t.firstWords, (word) => word.charAt(0).toUpperCase() + word.slice(1))
}

export function plain(sentence: string, labels?: Record<string, string>): string {
  return partsOf(sentence, labels).map(({ text }) => text).join('')
}

/** plainError returns the lines of an error, with their leading "kind/key: field: " in words. */
export function plainError(message: string, fields: readonly string[]): string[] {
  return message.split('\n').map((line) => {
    const named = line.trim().replace(kindPrefix, (all, kind: string) => (kind in kinds ? `${wordsOf(kind)} ` : all))
    return named.split(': ').map((piece) => (fields.includes(piece) ? wordsOf(piece) : piece)).join(': ')
  })
}
