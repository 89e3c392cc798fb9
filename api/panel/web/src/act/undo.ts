import { type Change, type Objects, type Problem, problemOf, send } from '../api/client'
import t from '../texts/en/parts'
import { tenantFlag } from './flags'
import { naming } from './naming'
import { type Act, type Kept, act, atOnce, inTurn, toast } from './act.svelte'

/** back is the change that makes an object what it was at an index, with ifMatch only if nothing came after that. */
function back({ kind, name, tenant }: Kept, to: number, ifMatch?: string): Change {
  return { method: 'POST', path: `/v1/revert/${kind}/${name}`, query: tenant ? { tenant } : undefined, body: { to }, ifMatch }
}

/** goBack asks before objects are again what they were at an index, whatever came after it. */
export function goBack(objects: readonly (Kept & { to: number })[], words: Pick<Act, 'title' | 'about' | 'verb' | 'done'>): void {
  act({
    ...words,
    steps: objects.map(({ to, ...what }) => ({ name: what.name, change: back(what, to), undo: what })),
    command: (step) => {
      const { kind, name, tenant, to } = objects.find((one) => one.name === step.name)!
      return ['revert', `${kind}/${name}`, '--to', String(to), ...tenantFlag(tenant)]
    },
  })
}

/** undo takes changes back, and nothing else: of what was changed again since, it asks first. It says what does not come back. */
export async function undo(changes: readonly (Kept & { index: number })[]): Promise<void> {
  const since: (Kept & { to: number })[] = []
  const lost: string[] = []
  let problem: Problem | undefined
  await inTurn([...changes], atOnce, async ({ index, ...what }) => {
    try {
      const { answer } = await send<Objects['Applied']>(back(what, index - 1, `"${index}"`))
      lost.push(...(answer.lost ?? []).map((text) => `${what.name}: ${text}`))
    } catch (cause) {
      const why = problemOf(cause)
      if (why.fields['If-Match']) since.push({ ...what, to: index - 1 })
      else problem = why
    }
  })
  const names = since.map(({ name }) => name).join(', ')
  if (since.length) goBack(since, { title: t.history.revertTitle(names), about: t.act.changedSince(names), verb: t.act.undo, done: t.act.undone })
  if (problem) throw problem
  if (lost.length) toast(t.act.undoneInPart(lost.join('; ')), { bad: true })
  else if (!since.length) toast(naming(t.act.undone, changes.map(({ name }) => name)))
}
