import { type Chosen, act } from '../../act/act.svelte'
import { flags, tenantFlag } from '../../act/flags'
import type { Objects } from '../../api/client'
import type { Input } from '../../parts/form'
import type { Tone } from '../../parts/tone'
import { route } from '../../route.svelte'
import t from '../../texts/en/images'
import type { CatalogEntry } from './media'
import { uploads } from './upload.svelte'

type Image = Objects['Image']
type Replica = Objects['Replica']
type Task = Objects['Task']

/** formatInput is the format of a new image. Without one, the node detects it. */
export const formatInput: Input = {
  field: 'format',
  label: t.format,
  hint: t.form.formatHint,
  type: 'choice',
  options: [{ value: '', label: t.form.detect }, { value: 'qcow2', label: 'qcow2' }, { value: 'raw', label: t.form.raw }],
}

/** Where the bytes of an image are, and on their way. */
export function placesOf(image: Image, replicas: readonly Replica[]): Replica[] {
  return replicas.filter((replica) => replica.of_id === image.id)
}

export function fetchOf(image: Image, tasks: readonly Task[]): Task | undefined {
  return tasks.findLast((task) => task.verb === 'image.fetch' && task.object === `${image.tenant}/${image.name}`)
}

export function stateOf(image: Image, places: readonly Replica[], fetch?: Task): { tone: Tone; text: string } {
  const ready = places.filter((replica) => replica.state === 'ready').length
  if (ready) return { tone: 'good', text: t.ready(ready) }
  const upload = uploads.get(`${image.tenant}/${image.name}`)
  if (upload && !upload.problem) return { tone: 'busy', text: t.uploading }
  if (fetch?.state === 'running' || fetch?.state === 'pending') return { tone: 'busy', text: t.fetching }
  if (upload) return { tone: 'bad', text: t.uploadFailed }
  if (fetch?.state === 'failed') return { tone: 'bad', text: t.fetchFailed }
  return { tone: 'warn', text: t.missing }
}

export function deleteImages(images: Image[], then?: () => void): void {
  const names = images.map((image) => image.name)
  const tenant = images[0]?.tenant
  act({
    title: t.deleteTitle(names),
    verb: t.delete,
    done: t.deleted,
    danger: true,
    confirm: names.length === 1 ? names[0] : String(names.length),
    steps: images.map((image) => ({
      name: image.name,
      change: { method: 'DELETE', path: `/v1/images/${image.name}`, query: { tenant: image.tenant ?? 'default' }, ifMatch: `"${image.modified}"` },
    })),
    command: () => ['image', 'delete', ...images.filter((image) => image.tenant === tenant).map((image) => image.name), ...tenantFlag(tenant)],
    then,
  })
}

export function fetchAgain(image: Image): void {
  act({
    title: t.fetchTitle(image.name),
    verb: t.again,
    done: t.fetched,
    steps: [{ name: image.name, change: { method: 'POST', path: `/v1/images/${image.name}/fetch`, query: { tenant: image.tenant ?? 'default' }, body: {} } }],
    command: () => ['image', 'fetch', image.name, ...tenantFlag(image.tenant)],
  })
}

/** toggleSharing lets every tenant use an image, or ends that. */
export function toggleSharing(image: Image): void {
  const { name, tenant = 'default' } = image
  const verb = image.shared ? 'unshare' : 'share'
  const body = { ...image, shared: !image.shared }
  act({
    title: `${t[verb].verb} ${name}`,
    ...t[verb],
    steps: [{ name, change: { method: 'PUT', path: `/v1/images/${name}`, query: { tenant }, body, ifMatch: `"${image.modified}"` } }],
    command: () => ['image', verb, name, ...tenantFlag(tenant)],
  })
}

/** addFromCatalog imports one of the catalog's entries into a tenant. */
export function addFromCatalog(entries: readonly CatalogEntry[], tenant: string): void {
  const imageOf = (chosen: Chosen) => {
    const { name, url, checksum, title } = entries.find((entry) => entry.name === chosen.name) ?? entries[0]!
    return { name, url, checksum, description: title }
  }
  act({
    title: t.catalog,
    about: t.catalogAbout,
    verb: t.add,
    done: ({ name }) => t.adding(String(name)),
    choices: [{ name: 'name', label: t.catalogImage, value: entries[0]?.name, options: entries.map(({ name, title }) => ({ value: name, label: title })) }],
    steps: [{ name: '', change: (chosen) => ({ method: 'POST', path: '/v1/images', query: { tenant }, body: imageOf(chosen) }) }],
    command: (_, chosen) => {
      const { name, ...rest } = imageOf(chosen)
      return ['image', 'create', name, ...flags(rest), ...tenantFlag(tenant)]
    },
    then: (_, { name }) => route.go(`/images/${tenant}/${name}`),
  })
}
