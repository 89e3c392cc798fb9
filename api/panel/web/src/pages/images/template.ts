import { type Chosen, type Task, act, taskIn, toast } from '../../act/act.svelte'
import { flags, tenantFlag } from '../../act/flags'
import { type Change, type Objects, problemOf, send } from '../../api/client'
import { Work, awaitTask, complete } from '../../flow/flow.svelte'
import t from '../../texts/en/images'
import { temporaryName } from '../vms/snapshotname'

type VM = Objects['VM']

/** finish waits for the first task. If that takes a snapshot, copy and drop follow. The browser warns before the tab is closed. */
async function finish(image: string, task?: Task, copy?: Change, drop?: Change): Promise<void> {
  const work = new Work()
  await work.run(async () => {
    if (task) await awaitTask(task)
    if (copy) await complete(copy)
  })
  toast(`${image}: ${work.problem?.message ?? t.templated}`, { bad: !!work.problem })
  if (drop) await send(drop).catch((cause) => toast(problemOf(cause).message, { bad: true }))
}

/** makeTemplate creates an image from the first disk of one of a tenant's VMs. A running VM is copied from a temporary snapshot. */
export async function makeTemplate(vms: VM[]): Promise<void> {
  const [first] = vms
  if (!first) return
  const query = { tenant: first.tenant ?? 'default' }
  const temporary = await temporaryName()
  const vmOf = (chosen: Chosen): VM => vms.find(({ name }) => name === chosen.vm) ?? first
  const proposed = (chosen: Chosen): string => `${vmOf(chosen).name.slice(0, 57)}-image`
  const needsSnapshot = (chosen: Chosen): boolean => vmOf(chosen).power !== 'off' && !chosen.snapshot
  const post = (chosen: Chosen, verb: string, body?: object): Change => ({ method: 'POST', path: `/v1/vms/${vmOf(chosen).name}/${verb}`, query, body })
  const copy = (chosen: Chosen, snapshot: unknown): Change => post(chosen, 'template', { image: chosen.image, snapshot: snapshot || undefined })
  const take = (chosen: Chosen): Change => post(chosen, 'snapshots', { name: temporary })
  const planned = (chosen: Chosen): Change | undefined => (needsSnapshot(chosen) ? copy(chosen, temporary) : undefined)
  act({
    title: vms.length > 1 ? t.makeTemplate : t.templateOf(first.name),
    about: t.templateAbout,
    verb: t.makeTemplate,
    done: ({ image }) => `${image}: ${t.templating}`,
    choices: [
      ...(vms.length > 1 ? [{ name: 'vm', label: t.vm, value: first.name, options: vms.map(({ name }) => ({ value: name })) }] : []),
      { name: 'image', label: t.image, value: proposed({}), follows: proposed },
      { name: 'snapshot', label: t.snapshot, hint: t.snapshotHint, value: '' },
    ],
    check: async (chosen) => needsSnapshot(chosen) && send(take(chosen), { plan: true }),
    steps: [{ name: '', change: (chosen) => (needsSnapshot(chosen) ? take(chosen) : copy(chosen, chosen.snapshot)), planned }],
    command: (_, chosen) => [
      'image', 'create', String(chosen.image), '--from-vm', vmOf(chosen).name, ...flags({ snapshot: chosen.snapshot }), ...tenantFlag(query.tenant),
    ],
    others: true, // closing the dialog must not end the work after the snapshot
    then: ([answer], chosen) => {
      const image = String(chosen.image)
      if (!needsSnapshot(chosen)) return void finish(image, taskIn(answer))
      void finish(image, taskIn(answer), copy(chosen, temporary), { ...post(chosen, `snapshots/${temporary}`), method: 'DELETE' })
    },
  })
}
