import type { Objects } from '../../api/client'

type Variable = Objects['AppVariable']
type Values = Record<string, string>

export type Action = 'install' | 'upgrade' | 'remove'

/** Request is an AppRequest without its action. */
export type Request = Omit<Objects['AppRequest'], 'action'>

const own = (values: Values, name: string): string | undefined => (Object.hasOwn(values, name) ? values[name] : undefined)

// An app may use only the secrets that the user has picked.
const defaultOf = (variable: Variable): string => (variable.secret ? '' : (variable.default ?? ''))

/** valueOf is the text in the input of a variable. */
export function valueOf(variable: Variable, edited: Values, stored: Values): string {
  return own(edited, variable.name) ?? own(stored, variable.name) ?? defaultOf(variable)
}

/** changesOf sends only edits. A value that equals the default is not stored, so that it follows the defaults of later versions. */
export function changesOf(declared: Variable[], edited: Values, stored: Values): { variables: Values; unset: string[] } {
  const variables: Values = {}
  const unset: string[] = []
  for (const variable of declared) {
    const { name } = variable
    const value = own(edited, name)
    if (value === undefined || value === own(stored, name)) continue
    if (value !== defaultOf(variable)) variables[name] = value
    else if (Object.hasOwn(stored, name)) unset.push(name)
  }
  return { variables, unset }
}

/** commandOf is the command line of a request. There is none if a value starts with @, which could name a file. */
export function commandOf(action: Action, tenant: string, name: string, request: Request): string[] | undefined {
  if (Object.values(request.variables ?? {}).some((value) => value.startsWith('@'))) return undefined
  return [
    'app',
    action,
    ...(action === 'install' ? [`${request.catalog}/${request.app}`, '--name', name] : [name]),
    ...(request.version ? ['--version', request.version] : []),
    ...Object.entries(request.variables ?? {}).flatMap(([key, value]) => ['--var', `${key}=${value}`]),
    ...(request.unset ?? []).flatMap((key) => ['--unset', key]),
    ...(tenant === 'default' ? [] : ['--tenant', tenant]),
  ]
}
