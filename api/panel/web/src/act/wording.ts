// The server sends a `hint` beside each text that has a command or a flag. No function here removes anything from a sentence.
import { kinds } from '../api/kinds'
import { wordsOf } from '../parts/fields'
import { labelled } from '../parts/labels'
import t from '../texts/en/plans'

export { plainError } from '../parts/labels'

/** plain puts kinds and the fields in `labels` into words. Other identifiers may be a user's. */
export function plain(text: string, labels: Record<string, string> = {}): string {
  return labelled(text, (name) => labels[name] ?? t.settings[name] ?? (name in kinds ? wordsOf(name) : name))
}

/** capitalized changes only common first words, because any other may be a name. */
export function capitalized(sentence: string): string {
  return sentence.replace(t.firstWords, (word) => word.charAt(0).toUpperCase() + word.slice(1))
}
