import { type Chosen, act, toast } from '../../act/act.svelte'
import { flags, tenantFlag } from '../../act/flags'
import { type Objects, api, data, problemOf } from '../../api/client'
import t from '../../texts/en/rebuild'

type VM = Objects['VM']

/** imageNames lists the tenant's own images, the shared ones and the catalog. */
async function imageNames(tenant: string): Promise<string[]> {
  const params = { query: { tenant } }
  const [own, shared, catalog] = await Promise.all([
    data(api.GET('/v1/images', { params: { query: { tenant, limit: 1000 } } })),
    data(api.GET('/v1/shared-images', { params })),
    data(api.GET('/v1/image-catalog', { params })),
  ])
  return [...new Set([...(own.items ?? []), ...(shared.items ?? []), ...(catalog.items ?? [])].map(({ name }) => name))]
}

/** rebuildVM replaces the boot disk of a VM with one from an image. */
export async function rebuildVM(vm: VM): Promise<void> {
  const tenant = vm.tenant ?? 'default'
  let names: string[]
  try {
    names = await imageNames(tenant)
  } catch (cause) {
    return toast(problemOf(cause).message, { bad: true })
  }
  const present = vm.disks?.find(({ image }) => image && names.includes(image))?.image
  const change = ({ image }: Chosen) => ({ method: 'POST' as const, path: `/v1/vms/${vm.name}/rebuild`, query: { tenant }, body: { image } })
  act({
    title: t.title(vm.name),
    about: t.about,
    verb: t.verb,
    done: t.done,
    danger: true,
    choices: [{ name: 'image', label: t.image, value: present ?? names[0], options: names.map((value) => ({ value })) }],
    steps: [{ name: vm.name, change, undo: { kind: 'vm', name: vm.name, tenant } }],
    command: (_, { image }) => ['vm', 'rebuild', vm.name, ...flags({ image }), ...tenantFlag(vm.tenant)],
  })
}
