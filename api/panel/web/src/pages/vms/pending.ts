import { wordsOf } from '../../parts/fields'
import t from '../../texts/en/summary'

/** pendingText rewords a node's report of the form "FIELD: TEXT" for a list whose heading says when the changes apply. */
export function pendingText(report: string): string {
  return report.replace(/; applied at the next start$/, '').replace(/^\S+(?=: )/, (field) => t.maxima[field] ?? wordsOf(field))
}
