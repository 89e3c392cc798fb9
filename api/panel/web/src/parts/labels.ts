// The server names fields and kinds by their identifiers, and gives times in UTC. These functions show them as the pages do.
import { localTimes } from '../format'
import { wordsOf } from './fields'

const agentSetting = /^(outbound_|host_commands|dns_listen|dns_notify_allow|overlay_address|kvm_)/
const identifier = /(?<![\w/.=@-])[a-z][a-z\d]*(?:_[a-z\d]+)+(?![\w/=@-]|\.\w| = )|(?<=^| )vm(?= [a-z\d])/g

const outsideQuotes = (text: string, change: (prose: string) => string): string =>
  text.split(/("[^"]*")/).map((piece, at) => (at % 2 ? piece : change(piece))).join('')

/** labelled replaces the times and identifiers in a text, and omits the default tenant. Quoted values stay as they are. */
export function labelled(text: string, nameOf: (identifier: string) => string): string {
  return outsideQuotes(text, (prose) => localTimes(prose).replace(identifier, nameOf).replaceAll(' default/', ' '))
}

/** plainError labels a refusal. That quotes the user's input, so its identifiers are fields, or settings of the agent. */
export function plainError(text: string, labels: Record<string, string> = {}): string {
  return labelled(text, (name) => labels[name] ?? (agentSetting.test(name) ? name : wordsOf(name)))
}

const quote = (name: string): string => (name.includes('_') ? `"${name}"` : name)

/** verbatim quotes the identifiers among values that are to be typed, so that they are not put into words. */
export const verbatim = (values: string): string => outsideQuotes(values, (prose) => prose.replace(identifier, quote))
