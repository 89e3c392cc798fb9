import { type Chosen, act } from '../../act/act.svelte'
import { tenantFlag } from '../../act/flags'
import { type Objects, Problem, api, data } from '../../api/client'
import { nameOf, subjectOf } from '../../health/finding'
import t from '../../texts/en/protection'

type VM = Objects['VM']

const pollEvery = 500 // ms
const longestWait = 60_000 // ms

/** protection waits until a running VM is protected, and throws as soon as its node reports why it is not. */
async function protection(vm: VM): Promise<void> {
  const deadline = Date.now() + longestWait
  while (vm.power !== 'off') {
    const instance = await data(api.GET('/v1/instances/{name}', { params: { path: { name: vm.id ?? '' } } }))
    const why = instance.pending?.find((change) => change.startsWith('ha: '))?.slice('ha: '.length)
    if (!['running', 'paused'].includes(instance.state ?? '') || (instance.guard === vm.ha && !why)) return
    const current = (instance.spec_revision ?? 0) >= (vm.modified ?? 0) && !instance.migration
    if ((current && why) || Date.now() > deadline) throw new Problem({ code: 'conflict', message: t.notProtected(why ?? t.unconfirmed) })
    await new Promise((resolve) => setTimeout(resolve, pollEvery))
  }
}

/** turnOnHA asks for the VM, unless it is given one. What else a failover needs is in the plan, and afterward in the VM's conditions. */
export async function turnOnHA(only?: VM): Promise<void> {
  const vms = only ? [only] : ((await data(api.GET('/v1/vms', { params: { query: { tenant: '*' } } }))).items ?? [])
  const options = vms.map((vm) => ({ value: `${vm.tenant}/${vm.name}`, label: nameOf({ kind: 'vm', ...vm }) }))
  const vmOf = (chosen: Chosen) => subjectOf('vm', String(chosen.vm ?? options[0]?.value))
  act({
    title: t.turnOnHA,
    about: t.turnOnHAAbout,
    verb: t.turnOnHA,
    done: t.turnedOnHA,
    choices: [
      ...(options.length > 1 ? [{ name: 'vm', label: t.vm, value: options[0]?.value, options }] : []),
      { name: 'standby', label: t.withStandby, hint: t.withStandbyHint },
    ],
    steps: [{
      name: t.highAvailability,
      change: (chosen) => {
        const { name, tenant = 'default' } = vmOf(chosen)
        return { method: 'PATCH', path: `/v1/vms/${name}`, query: { tenant }, body: { ha: 'lease', standby: chosen.standby ? { rpo_ns: 60e9 } : undefined } }
      },
      after: (answer) => protection(answer as VM),
    }],
    command: (_, chosen) => {
      const { name, tenant } = vmOf(chosen)
      return ['vm', 'set', name, '--ha', 'lease', ...(chosen.standby ? ['--standby-rpo', '1m'] : []), ...tenantFlag(tenant)]
    },
  })
}
