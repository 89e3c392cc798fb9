import { capitalized, plain } from '../act/wording'
import type { Objects } from '../api/client'
import type { Condition } from '../parts/condition'
import type { IconName } from '../parts/icons'
import type { Tone } from '../parts/tone'
import titles from '../texts/en/conditions'
import t from '../texts/en/health'

/** levels are in the order of their urgency. */
export const levels = {
  critical: { tone: 'bad', icon: 'error' },
  warning: { tone: 'warn', icon: 'warn' },
  notice: { tone: 'busy', icon: 'info' },
  unknown: { tone: 'idle', icon: 'help' },
  ok: { tone: 'good', icon: 'check' },
} satisfies Record<string, { tone: Tone; icon: IconName }>

export type Level = keyof typeof levels

export interface Subject {
  kind: string
  name: string
  tenant?: string
}

/** Finding is one line in a list of problems: a condition, an alert, a proposal or a failed task. */
export interface Finding extends Subject {
  level: Level
  title: string
  reason: string
  condition?: Condition
  cause?: Finding // the server has found that it explains this one
  source?: Subject & { label: string } // the alert, proposal or task that has more to say
}

/** Group has the findings that share a line until it is unfolded. */
export interface Group {
  key: string
  level: Level
  title: string
  findings: [Finding, ...Finding[]]
  effects: Finding[] // of these findings, which have no line of their own
}

const levelOf = (severity: string): Level => (severity === 'critical' || severity === 'warning' ? severity : 'notice')

export const isProblem = ({ level }: { level: Level }): boolean => level !== 'unknown' && level !== 'ok'

/** subjectOf splits a key such as default/web. */
export function subjectOf(kind = '', key = ''): Subject {
  const [name = '', tenant] = key.split('/').reverse()
  return { kind, name, tenant }
}

export function nameOf({ name, tenant }: Subject): string {
  return tenant && tenant !== 'default' ? `${tenant}/${name}` : name
}

/** readable prepares a sentence of the server. */
export const readable = (text: string): string => capitalized(plain(text))

export const topicOf = ({ code }: Condition): string => titles[code]?.[0] ?? code.replaceAll('_', ' ')

export function fromCondition(condition: Condition): Finding {
  const { kind, name, tenant, code, state, reason } = condition
  const words = code.replaceAll('_', ' ') // the code of a newer release
  const [topic, problem] = titles[code] ?? [words, words]
  const common = { kind, name, tenant, reason: condition.hint ?? reason, condition }
  if (state === 'failing') return { ...common, level: levelOf(condition.severity), title: t.problemOf[`${kind} ${code}`] ?? problem }
  if (state === 'ok') return { ...common, level: 'ok', title: topic }
  return { ...common, level: 'unknown', title: condition.not_set_up ? t.notSetUpOf(topic) : t.noResult(topic) }
}

/** fromConditions keeps the server's order. It omits what is not set up, and what is unknown only because of a failure. */
export function fromConditions(conditions: readonly Condition[]): Finding[] {
  const all = conditions.map(fromCondition)
  for (const finding of all) finding.cause = all[finding.condition?.cause ?? -1]
  return all.filter((finding) => !finding.condition?.not_set_up && (isProblem(finding) || !causesOf(finding).some(isProblem)))
}

/** causesOf begins with the direct cause. */
export const causesOf = ({ cause }: Finding): Finding[] => (cause ? [cause, ...causesOf(cause)] : [])

/** titleOfAlert is the short title of its condition with the object, or else the summary that its rule gave it. */
export function titleOfAlert({ labels, kind, object, summary }: Objects['Alert']): string {
  const title = t.problemOf[`${kind} ${labels?.event}`] ?? titles[labels?.event ?? '']?.[1]
  return title && object ? `${title}: ${nameOf(subjectOf(kind, object))}` : readable(summary)
}

/** fromAlerts omits the alerts about conditions, because the conditions are listed themselves. */
export function fromAlerts(alerts: readonly Objects['Alert'][]): Finding[] {
  const firing = alerts.filter((alert) => alert.state === 'firing' && !alert.labels?.event)
  return firing.map((alert) => ({
    ...subjectOf(alert.kind, alert.object),
    level: levelOf(alert.severity),
    title: t.alert(alert.rule),
    reason: alert.summary,
    source: { kind: 'alert', name: alert.name, label: t.openAlert },
  }))
}

/** groupsOf joins equal problems, drops repetitions, and with `fold` puts effects under their cause. The worst come first. */
export function groupsOf(findings: readonly Finding[], fold = true): Group[] {
  const order = Object.keys(levels)
  const listed = new Set(fold ? findings : [])
  const effects = new Map<Finding | undefined, Finding[]>()
  for (const finding of findings) {
    const root = causesOf(finding).findLast((cause) => listed.has(cause))
    if (!effects.has(root)) effects.set(root, [])
    effects.get(root)?.push(finding)
  }
  const groups = new Map<string, Group>()
  const seen = new Set<string>()
  for (const finding of effects.get(undefined) ?? []) {
    const { title, kind, reason } = finding
    const own = effects.get(finding) ?? []
    const level = own.reduce((worst, { level }) => (order.indexOf(level) < order.indexOf(worst) ? level : worst), finding.level)
    const key = isProblem(finding) ? `${level} ${title}` : level
    const identity = [key, kind, nameOf(finding), reason].join('\n')
    if (seen.has(identity)) continue
    seen.add(identity)
    const group = groups.get(key)
    if (group) {
      group.findings.push(finding)
      group.effects = group.effects.concat(own)
    } else groups.set(key, { key, level, title, findings: [finding], effects: own })
  }
  return [...groups.values()].map(titled).sort((a, b) => order.indexOf(a.level) - order.indexOf(b.level))
}

function titled(group: Group): Group {
  if (isProblem(group) || group.findings.length === 1) return group
  return { ...group, title: group.level === 'ok' ? t.passed(group.findings.length) : t.noResults }
}
