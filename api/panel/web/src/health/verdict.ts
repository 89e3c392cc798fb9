import t from '../texts/en/health'
import { type Finding, type Level, groupsOf, isProblem, nameOf } from './finding'

/** Verdict is the state of the whole cluster, for the header. */
export interface Verdict {
  level: Level
  text: string
  short: string // for a phone
  more?: string
}

/** verdictOf names the worst finding. It is ok only if nothing is failing, unknown or missing. */
export function verdictOf(findings: readonly Finding[], membersHealthy: boolean, setUp: boolean): Verdict {
  const groups = groupsOf(findings)
  const problems = groups.filter(isProblem).flatMap((group) => group.findings)
  const worst = problems[0]
  if (worst && groups[0]) {
    const text = [worst.title, nameOf(worst)].filter(Boolean).join(': ')
    return { level: groups[0].level, text, short: t.problems(problems.length), more: problems[1] && t.others(problems.length - 1) }
  }
  if (!membersHealthy) return { level: 'warning', text: t.unhealthy, short: t.unhealthy }
  if (groups[0]) return { level: 'unknown', text: t.unchecked(groups[0].findings.length), short: t.uncheckedShort(groups[0].findings.length) }
  if (!setUp) return { level: 'notice', text: t.setupIncomplete, short: t.setupIncomplete }
  return { level: 'ok', text: t.healthy, short: t.healthy }
}
