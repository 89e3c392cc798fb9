import { SvelteMap } from 'svelte/reactivity'
import { toast } from '../../act/act.svelte'
import { Problem, api, credentials, data, problemOf, send } from '../../api/client'
import { inRegion } from '../../api/region'
import t from '../../texts/en/images'
import { checksumOf } from './sha256'

export interface Upload {
  file: File
  sent: number
  waiting: boolean // for the next try
  problem?: Problem
}

/** uploads go on while one visits other pages; by tenant/name of the image. */
export const uploads = new SvelteMap<string, Upload>()

const triesMax = 5 // without a byte more
const pause = 2000

function leaving(event: BeforeUnloadEvent): void {
  event.preventDefault()
}

/** upload sends the bytes of an image, and goes on where it was when the connection breaks off. */
export async function upload(tenant: string, name: string, file: File): Promise<void> {
  const key = `${tenant}/${name}`
  const change = (more: Partial<Upload>): void => void uploads.set(key, { file, sent: 0, waiting: false, ...uploads.get(key), ...more })
  change({ file, sent: 0, waiting: false, problem: undefined })
  addEventListener('beforeunload', leaving)
  let before = -1
  let tries = 0
  let digest = ''
  try {
    for (;;) {
      try {
        const have = await arrived(tenant, name)
        const offset = have < file.size ? have : 0 // a complete file that was not stored is sent again
        if (offset > before) [tries, before] = [0, offset]
        change({ sent: offset, waiting: false })
        if (offset) digest ||= await digestOf(file)
        await put(tenant, name, file, offset, digest, (sent) => change({ sent }))
        uploads.delete(key)
        toast(t.progress.done(name))
        return
      } catch (cause) {
        const problem = problemOf(cause)
        if (isRefusal(problem) || ++tries >= triesMax) throw problem
        change({ waiting: true })
        await new Promise((resolve) => setTimeout(resolve, pause * tries))
      }
    }
  } catch (cause) {
    change({ problem: problemOf(cause), waiting: false })
  } finally {
    if ([...uploads.values()].every((one) => one.problem)) removeEventListener('beforeunload', leaving)
  }
}

/**
 * uploadNew is upload that throws. If the node refuses the file, it deletes the image that was created for it at `revision`.
 * An image that remains keeps its entry in uploads.
 */
export async function uploadNew(tenant: string, name: string, file: File, revision?: number): Promise<void> {
  const key = `${tenant}/${name}`
  await upload(tenant, name, file)
  const problem = uploads.get(key)?.problem
  if (!problem) return
  if (revision && isRefusal(problem)) {
    await send({ method: 'DELETE', path: `/v1/images/${name}`, query: { tenant }, ifMatch: `"${revision}"` }).then(
      () => uploads.delete(key),
      (cause) => toast(t.progress.remains(name, problemOf(cause).message), { bad: true }),
    )
  }
  throw problem
}

const isRefusal = ({ status }: Problem): boolean => status >= 400 && status < 500 && status !== 429

/** digestOf describes the whole file (RFC 9530), so that the node does not take it for the rest of another one. */
async function digestOf(file: File): Promise<string> {
  const hex = (await checksumOf(file, () => {}, () => false)) ?? ''
  return `sha-256=:${btoa(hex.replace(/../g, (byte) => String.fromCharCode(parseInt(byte, 16))))}:`
}

async function arrived(tenant: string, name: string): Promise<number> {
  return (await data(api.GET('/v1/images/{name}/upload', { params: { path: { name }, query: { tenant } } }))).offset_bytes
}

// Nothing but this old way tells how much of a body has been sent.
function put(tenant: string, name: string, file: File, offset: number, digest: string, progress: (sent: number) => void): Promise<void> {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest()
    request.open('PUT', inRegion(`/v1/images/${name}/content?${new URLSearchParams({ tenant })}`))
    request.setRequestHeader('Content-Type', 'application/octet-stream')
    if (credentials.csrf) request.setRequestHeader('X-CSRF-Token', credentials.csrf)
    if (offset) request.setRequestHeader('Content-Range', `bytes ${offset}-${file.size - 1}/${file.size}`)
    if (digest) request.setRequestHeader('Repr-Digest', digest)
    request.upload.onprogress = (event) => progress(offset + event.loaded)
    request.onload = () => {
      if (request.status < 300) return resolve()
      try {
        reject(new Problem(JSON.parse(request.responseText)))
      } catch {
        reject(new Problem({ message: `${request.status} ${request.statusText}`, status: request.status }))
      }
    }
    request.onerror = () => reject(new Problem({ message: t.progress.failed, code: 'unavailable' }))
    request.send(offset ? file.slice(offset) : file)
  })
}
