import type { Objects } from '../../api/client'
import { wordsOf } from '../../parts/fields'
import t from '../../texts/en/changes'
import { titleOf } from '../tasks/title'

type AuditRecord = Objects['TaggedRecord']
type Row = Record<string, unknown>

interface Change {
  kind: string
  key: string
  before?: Row
  after?: Row
}

/** Sentence is what a user did: "renamed VM web to", "shop", and sometimes a detail. */
export interface Sentence {
  did: string
  name: string
  detail?: string
}

const fieldsMax = 3
const bookkeeping = ['modified', 'modified_at', 'owner', 'owner_id']
const sideEffect = /^(replica|instance|trash|task|snapshot|session|replication|config_version|host_rollout|job_run)$|_state$/

/** Operations whose name does not start with the kind that they are about. */
const aboutVMs = /^(backup\.restore|trash\.restore|import\..*)$/

const rowOf = (change: Change): Row => change.after ?? change.before ?? {}
const lastPart = (key: string): string => key.slice(key.lastIndexOf('/') + 1)

function nameOf(change: Change): string {
  const name = lastPart(change.key)
  if (change.kind === 'instance') return lastPart(String(rowOf(change).vm ?? name))
  if (change.kind === 'secret') return name.replaceAll('.', '/')
  if (change.kind === 'trash' || change.kind === 'job_run') return name.replace(/\..*/, '')
  return name
}

/** joinRenames turns the deletion and the creation of one ID into one change. */
function joinRenames(changes: Change[]): Change[] {
  const idOf = (change: Change): string => `${change.kind}/${String(rowOf(change).id ?? change.key)}`
  const joined = new Map<string, Change>()
  for (const change of changes) {
    const other = joined.get(idOf(change))
    const newest = change.after || !other ? change : other
    joined.set(idOf(change), { ...newest, before: other?.before ?? change.before })
  }
  return [...joined.values()]
}

/** subjectsOf picks the objects that the user meant from all rows that an operation wrote. */
function subjectsOf(op: string, changes: Change[]): Change[] {
  const kind = aboutVMs.test(op) ? 'vm' : op.split('.')[0]
  const named = changes.filter((change) => change.kind === kind)
  if (named.length) return named
  const apps = changes.filter((change) => change.kind === 'app')
  if (op === 'apply' && apps.length) return apps
  const vms = changes.filter((change) => change.kind === 'vm')
  const vmIDs = new Set(vms.map((vm) => rowOf(vm).id))
  const others = changes.filter((change) => change.kind !== 'vm' && !sideEffect.test(change.kind) && !vmIDs.has(rowOf(change).owner_vm))
  const meant = [...vms, ...others]
  return meant.length ? meant : changes.slice(0, 1)
}

function changedFields(before: Row, after: Row): string[] {
  const differs = (field: string): boolean => JSON.stringify(before[field]) !== JSON.stringify(after[field])
  return Object.keys({ ...before, ...after }).filter((field) => !bookkeeping.includes(field) && differs(field))
}

function isClone({ kind, after }: Change): boolean {
  if (kind === 'vm') return !!(after as Objects['VM']).disks?.some((disk) => disk.source)
  return kind === 'volume' && !!after?.source
}

function describe(op: string, change: Change): Omit<Sentence, 'name'> {
  const { before, after } = change
  const kind = wordsOf(change.kind)
  const phrase = t.operations[op]
  if (op === 'backup.restore' && before) return { did: t.restoredInPlace }
  if (phrase) return { did: phrase }
  if (op === 'trash.restore') return { did: t.untrashed(kind) }
  if (!after) return { did: t.deleted(kind) }
  if (!before) return { did: isClone(change) ? t.cloned(kind) : t.created(kind) }
  if (before.name !== after.name) return { did: t.renamed(kind, String(before.name)) }
  if (op === 'vm.power') return { did: after.power === 'off' ? t.stopped : t.started }
  if (op === 'node.schedule') return { did: after.unschedulable ? t.cordoned : t.uncordoned }
  const fields = changedFields(before, after).map(wordsOf)
  return { did: t.changed(kind), detail: fields.length && fields.length <= fieldsMax ? t.fields(fields) : undefined }
}

function describeTask(op: string, task: Objects['Task']): Sentence {
  const what = titleOf(task)
  return { did: op === 'task.cancel' ? t.canceled(what) : t.requested(what), name: lastPart(task.object ?? '') || t.cluster }
}

/** sentenceOf says what the user did, and omits the rows that the cluster changed as a consequence. */
export function sentenceOf(record: AuditRecord): Sentence {
  const [subject, ...others] = subjectsOf(record.op, joinRenames((record.changes ?? []) as Change[]))
  if (!subject) return { did: record.op, name: '' }
  if (subject.kind === 'task') return describeTask(record.op, rowOf(subject) as Objects['Task'])
  const { did, detail } = describe(record.op, subject)
  return { did, name: nameOf(subject), detail: record.op === 'apply' && others.length ? t.others(others.length) : detail }
}
