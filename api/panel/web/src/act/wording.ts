// The server words its notes and errors for the CLI and for files. These functions adapt them to a page.
import { kinds } from '../api/kinds'
import { localTimes } from '../format'
import { wordsOf } from '../parts/fields'
import t from '../texts/en/plans'

// These patterns only decide the wording. Links and buttons come from data: see links.ts.
const command = /(?:: |\b(?:run|with|see|use) )debvisor [a-z].*/
const hostCommand = /(?<=: )debvisor local setup-ha(?: --config (?:'.*'|\S+))?$/
const bracketed = / \((?:[^()]*: )?(?:debvisor |--)[a-z][^()]*\)/g
const flag = /(?<![\w-])--([a-z][a-z\d-]*)/g
const clauseStart = /(?=; )|(?<=\.)(?= [A-Z])/
const agentSetting = /^(outbound_|host_commands|dns_listen|dns_notify_allow|overlay_address|kvm_)/
const quoted = /("[^"]*")/
const identifier = /(?<![\w/.=@-])[a-z][a-z\d]*(?:_[a-z\d]+)+(?![\w/=@-]|\.\w| = )/g

const outsideQuotes = (text: string, change: (prose: string) => string): string =>
  text.split(quoted).map((piece, at) => (at % 2 ? piece : change(piece))).join('')

/** proseOf keeps the part of a clause that makes sense without a terminal. A main clause names its flags in words. */
function proseOf(clause: string, main: boolean): string {
  const worded = t.commands.reduce((text, [pattern, words]) => text.replace(pattern, words), clause.replace(bracketed, ''))
  const found = command.exec(worded)
  const lead = found ? worded.slice(0, found.index + found[0].indexOf('debvisor')).replace(/:? $/, '') : worded
  const rest = lead.replace(t.commandTail, '')
  const flagless = outsideQuotes(rest, (prose) => prose.replace(flag, (_, name: string) => `“${wordsOf(name.replaceAll('-', '_'))}”`))
  if ((found && t.commandLead.test(rest)) || (flagless !== rest && !main)) return ''
  return clause.endsWith('.') && !flagless.endsWith('.') ? `${flagless}.` : flagless
}

/** withoutCommands removes the commands and flags from a text. Whoever shows the result offers the original as a detail. */
export function withoutCommands(text: string): string {
  if (!/debvisor |--/.test(text)) return text
  return text.split(clauseStart).map((clause, at) => proseOf(clause, at === 0 && !clause.startsWith(';'))).join('').replace(/^;? /, '')
}

/** splitHostCommand separates a final command that only works on a host, so that no control of the panel can replace it. */
export function splitHostCommand(text: string): { prose: string; command?: string } {
  const found = hostCommand.exec(text)
  return found ? { prose: text.slice(0, found.index).trimEnd(), command: found[0] } : { prose: text }
}

/** plain puts kinds, terms and the fields in `labels` into words. Other identifiers may be a user's, and go through `other`. */
export function plain(sentence: string, labels: Record<string, string> = {}, other = (name: string) => name): string {
  const nameOf = (name: string): string => labels[name] ?? t.settings[name] ?? (name in kinds ? wordsOf(name) : other(name))
  return outsideQuotes(withoutCommands(sentence), (prose) => {
    const explained = t.terms.reduce((text, [term, words]) => text.replace(term, words), localTimes(prose))
    return explained.replace(identifier, nameOf).replaceAll(' default/', ' ')
  })
}

/** plainError is plain for a refusal. That quotes the user's input, so its identifiers are fields, or settings of the agent. */
export function plainError(text: string, labels?: Record<string, string>): string {
  return plain(text, labels, (name) => (agentSetting.test(name) ? name : wordsOf(name)))
}

/** verbatim quotes the identifiers among values that are to be typed, so that they are not put into words. */
export const verbatim = (values: string): string => outsideQuotes(values, (prose) => prose.replace(identifier, '"$&"'))

/** capitalized changes only common first words, because any other may be a name. */
export function capitalized(sentence: string): string {
  return sentence.replace(t.firstWords, (word) => word.charAt(0).toUpperCase() + word.slice(1))
}
