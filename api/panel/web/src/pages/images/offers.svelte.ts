import { SvelteMap } from 'svelte/reactivity'
import type { Objects } from '../../api/client'
import { inRegion } from '../../api/region'
import { polled } from '../../live/polled.svelte'
import { follow } from '../../live/store.svelte'
import { fetchOf, placesOf, stateOf } from './image'
import { type CatalogEntry, type Medium, type Offer, headBytes, isFeed, mediumOf, visible } from './media'

type Image = Objects['Image']

const inspectedMax = 100 // raw images of which the first bytes are read
const inspectWithin = 10_000 // ms
const media = new SvelteMap<string, Medium | 'reading'>() // of raw images, by checksum

/** inspect reads the start of a raw image. One that cannot be read counts as an ISO, so that no ISO becomes a hard disk. */
async function inspect(image: Image, tenant: string): Promise<void> {
  media.set(image.sha256, 'reading')
  const request = { headers: { Range: `bytes=0-${headBytes - 1}` }, signal: AbortSignal.timeout(inspectWithin) }
  try {
    const response = await fetch(inRegion(`/v1/images/${image.name}/content?tenant=${tenant}`), request)
    media.set(image.sha256, response.status === 206 ? mediumOf(new Uint8Array(await response.arrayBuffer())) : 'iso')
  } catch {
    media.set(image.sha256, 'iso')
  }
}

/** offersOf follows the images that a tenant can use: its own, shared ones and the catalog. Call it where a component is set up. */
export function offersOf(tenant: () => string): { readonly all: Offer[]; readonly catalog: CatalogEntry[]; readonly loaded: boolean } {
  const images = follow('image')
  const replicas = follow('replica')
  const tasks = follow('task', 'verb=image.fetch')
  const shared = polled<{ items?: Image[] }>(() => `/v1/shared-images?tenant=${tenant()}`)
  const builtIn = polled<{ items?: CatalogEntry[] }>(() => `/v1/image-catalog?tenant=${tenant()}`)
  const catalog = $derived(builtIn.now?.items ?? [])
  const files = $derived(replicas.items.filter((replica) => replica.kind === 'image'))
  const usable = $derived([...images.items.filter((image) => image.tenant === tenant() && !isFeed(image)), ...(shared.now?.items ?? [])])
  const isListed = (image: Image): boolean => !!images.get(`${image.tenant}/${image.name}`)
  const isReady = (image: Image): boolean => placesOf(image, files).some((file) => file.state === 'ready')
  const raw = $derived(usable.filter((image) => image.format === 'raw' && (!isListed(image) || isReady(image))).slice(0, inspectedMax))

  $effect(() => {
    for (const image of raw) if (!media.has(image.sha256)) void inspect(image, tenant())
  })

  function offerOf(image: Image): Offer {
    const { name, format, created = 0 } = image
    const ready = isReady(image)
    const read = media.get(image.sha256) ?? 'iso'
    const isDisk = format === 'qcow2' || (!format && catalog.some((entry) => entry.name === name))
    const medium = isDisk ? 'disk' : format === 'raw' && read !== 'reading' ? read : undefined
    const label = ready || !isListed(image) ? name : `${name} (${stateOf(image, [], fetchOf(image, tasks.items)).text.toLowerCase()})`
    const imported = image.description?.startsWith('imported with vm ')
    return { name, origin: image.tenant === tenant() ? 'own' : 'shared', label, medium, ready, created, imported }
  }

  const entryOffer = ({ name, title }: CatalogEntry): Offer => ({ name, origin: 'catalog', label: title, medium: 'disk', ready: false, created: 0 })
  const all = $derived(visible([...usable.map(offerOf), ...catalog.map(entryOffer)]))
  const answered = $derived([shared, builtIn].every((one) => one.now ?? one.problem))
  return {
    get all() {
      return all
    },
    get catalog() {
      return catalog
    },
    get loaded() {
      return images.loaded && replicas.loaded && answered && raw.every((image) => (media.get(image.sha256) ?? 'reading') !== 'reading')
    },
  }
}
