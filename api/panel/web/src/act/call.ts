import { type Change, acceptLossHeader, addressOf } from '../api/client'
import { region } from '../api/region'
import { shell } from '../format'

/** commandOf is the command line that does the same, from its arguments. */
export function commandOf(words: readonly string[]): string {
  return ['debvisor', ...(region ? ['--region', region] : []), ...words].map(shell).join(' ')
}

/** callOf is the call of the API that a change is, as curl makes it. What is hidden of its body is left out. */
export function callOf(change: Change): string {
  const parts = ['curl', '-X', change.method, `${location.origin}${addressOf(change)}`, '-H', 'Authorization: Bearer $DEBVISOR_KEY']
  if (change.ifMatch) parts.push('-H', `If-Match: ${change.ifMatch}`)
  if (change.ifNoneMatch) parts.push('-H', `If-None-Match: ${change.ifNoneMatch}`)
  if (change.acceptLoss) parts.push('-H', `${acceptLossHeader}: true`)
  if (change.body !== undefined) parts.push('-H', 'Content-Type: application/json', '-d', JSON.stringify(change.body, (name, value: unknown) => (change.hidden?.includes(name) ? '…' : value)))
  return parts.map((part) => (part.includes('$DEBVISOR_KEY') ? `"${part}"` : shell(part))).join(' ')
}
