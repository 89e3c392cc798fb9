import type { Objects, ProblemBody } from '../api/client'
import { kinds } from '../api/kinds'
import type { Kind } from '../form/href'
import { type Remedy, remedyOf } from '../health/remedy'
import { hrefOf, listOf } from '../pages/registry'
import { wordsOf } from '../parts/fields'
import t from '../texts/en/plans'

const listLink = (kind = ''): Remedy | undefined =>
  Object.hasOwn(kinds, kind) ? { label: t.open(wordsOf(kinds[kind as Kind].plural)), href: listOf(kind as Kind) } : undefined

/** objectLink leads to an object that is given as KIND/KEY, unless this is its page. */
function objectLink(object = ''): Remedy | undefined {
  const [kind = '', ...key] = object.split('/')
  const [name, tenant] = key.reverse()
  const href = name && hrefOf(kind, name, tenant)
  return href && !`${location.pathname}/`.startsWith(`${href}/`) ? { label: t.open(name), href } : undefined
}

function commandLink(command?: Objects['AdviceParts']): Remedy | undefined {
  const [noun = '', verb] = command?.words ?? []
  return verb === 'list' ? listLink(noun.replaceAll('-', '_')) : remedyOf(command)
}

/** linkOf finds the page for a note or a refusal: that of its command, of its first object, or the list of a kind that lacks the object. */
export function linkOf({ command, objects, code, kind }: Partial<ProblemBody>): Remedy | undefined {
  return [commandLink(command), objectLink(objects?.[0]), code === 'not_found' ? listLink(kind) : undefined].find((link) => link?.href)
}
