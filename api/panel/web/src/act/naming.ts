import t from '../texts/en/parts'

const namesMax = 3

/** naming puts the names of the changed objects before a message, unless it already names one. */
export function naming(message: string, names: readonly string[]): string {
  const words = message.split(/[\s,:]+|\.(?:\s|$)/)
  // Some steps are named by a label, such as Password, instead of an object.
  if (!names[0] || !/^[a-z\d]\S*$/.test(names[0]) || words.includes(names[0])) return message
  const first = names.slice(0, namesMax).join(', ')
  return `${names.length > namesMax ? t.act.andMore(first, names.length - namesMax) : first}: ${message}`
}
