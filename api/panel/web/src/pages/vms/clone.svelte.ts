import { tick } from 'svelte'
import { type Chosen, act, taskIn, toast } from '../../act/act.svelte'
import { flags, tenantFlag } from '../../act/flags'
import { type Change, type Objects, api, data, problemOf, send } from '../../api/client'
import { type Kind, live } from '../../live/store.svelte'
import { one, snapshots } from '../../texts/en/vms'
import { vmName } from './name'
import { temporaryName } from './snapshotname'

type VM = Objects['VM']

const waitMax = 6 * 3_600_000 // ms for a snapshot or a copy

/** until waits for a condition on a live list. */
async function until(kind: Kind, holds: () => boolean, query = ''): Promise<void> {
  await tick() // an effect that is created while the dialog closes would never run
  const release = live.hold(kind, query)
  let stop = (): void => {}
  let timer: ReturnType<typeof setTimeout>
  return new Promise<void>((resolve, reject) => {
    timer = setTimeout(() => reject(new Error(one.cloneTimeout)), waitMax)
    stop = $effect.root(() => {
      $effect(() => {
        const { problem } = live.list(kind, query)
        if (problem?.status === 403) reject(problem)
        else if (holds()) resolve()
      })
    })
  }).finally(() => {
    clearTimeout(timer)
    stop()
    release()
  })
}

/** cloneFrom waits for the task that takes a snapshot, clones the VM from it, and deletes it once the disks are copied. */
async function cloneFrom(taken: string, clone: Change, drop: Change): Promise<void> {
  const query = `search=${taken}`
  const task = () => live.list('task', query).get(taken)
  await until('task', () => ['done', 'failed', 'cancelled'].includes(task()?.state ?? ''), query)
  if (task()?.state !== 'done') throw new Error(task()?.error?.message ?? one.cloneCanceled)
  let copy: VM
  try {
    copy = (await send<VM>(clone)).answer
    const filesOf = (volume?: string) => live.list('replica').items.filter(({ kind, of }) => kind === 'volume' && of === `${copy.tenant}/${volume}`)
    const files = () => (copy.disks ?? []).map(({ volume }) => filesOf(volume))
    const failed = () => files().flat().find(({ state }) => state === 'failed')
    await until('replica', () => !!failed() || files().every((all) => all.some(({ state }) => state === 'ready')))
    if (failed()) throw new Error(failed()?.reason)
  } catch (cause) {
    await send(drop).catch(() => {}) // the first error is the one to report
    throw cause
  }
  toast(one.cloned(copy.name))
  await send(drop)
}

/** cloneVM clones a VM. The disks of a running VM are copied from a snapshot: an existing one, or a temporary one. */
export async function cloneVM(vm: VM, proposed = '', then?: () => void): Promise<void> {
  const query = { tenant: vm.tenant ?? 'default' }
  const path = `/v1/vms/${vm.name}`
  const temporary = await temporaryName()
  const listed = await data(api.GET('/v1/vms/{name}/snapshots', { params: { path: { name: vm.name }, query } })).catch(() => undefined)
  const names = (listed?.items ?? []).filter(({ state }) => state === 'ready').map(({ name }) => name.slice(name.indexOf('.') + 1))
  const running = vm.power !== 'off' && !!vm.disks?.length
  const needsSnapshot = (chosen: Chosen): boolean => running && !chosen.snapshot
  const clone = ({ name, linked, start, repeat }: Chosen, snapshot: unknown): Change => {
    const body = { name: vmName(name), clone: linked ? 'linked' : 'full', snapshot: snapshot || undefined, start, skip_first_boot: repeat ? false : undefined }
    return { method: 'POST', path: `${path}/clone`, query, body }
  }
  const take = ({ quiesce }: Chosen): Change => ({ method: 'POST', path: `${path}/snapshots`, query, body: { name: temporary, quiesce } })
  const options = [{ value: '', label: one.cloneNow }, ...names.map((value) => ({ value, label: value }))]
  act({
    title: `${one.clone} ${vm.name}`,
    about: running ? one.cloneRunning : undefined,
    verb: one.clone,
    done: ({ name }) => one.cloning(vm.name, vmName(name)),
    others: true,
    choices: [
      { name: 'name', label: one.cloneName, value: proposed || `${vm.name}-copy` },
      ...(names.length ? [{ name: 'snapshot', label: one.cloneFrom, value: '', options }] : []),
      { name: 'linked', label: one.linked, hint: one.linkedHint },
      ...(running ? [{ name: 'quiesce', label: snapshots.quiesce, hint: snapshots.quiesceHint }] : []),
      ...(vm.cloud_init ? [{ name: 'repeat', label: one.repeatFirstBoot, hint: one.repeatFirstBootHint }] : []),
      { name: 'start', label: one.cloneStart },
    ],
    check: async (chosen) => needsSnapshot(chosen) && send(take(chosen), { plan: true }),
    steps: [{
      name: vm.name,
      change: (chosen) => (needsSnapshot(chosen) ? take(chosen) : clone(chosen, chosen.snapshot)),
      planned: (chosen) => (needsSnapshot(chosen) ? clone(chosen, temporary) : undefined),
    }],
    command: (_, { name, snapshot, linked, start, repeat }) => [
      'vm', 'clone', vm.name, vmName(name), ...flags({ snapshot, linked, start, 'skip-first-boot=false': repeat }), ...tenantFlag(vm.tenant),
    ],
    then: ([answer], chosen) => {
      const task = needsSnapshot(chosen) ? taskIn(answer) : undefined
      then?.()
      if (!task) return
      const drop: Change = { method: 'DELETE', path: `${path}/snapshots/${temporary}`, query }
      cloneFrom(task.name, clone(chosen, temporary), drop).catch((cause) => toast(`${chosen.name}: ${problemOf(cause).message}`, { bad: true }))
    },
  })
}
