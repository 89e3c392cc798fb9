// The client of /v1/import/vm. docs/guide/import.md describes the messages.
import { type Objects, Problem, type ProblemBody } from '../../api/client'
import t from '../../texts/en/imports'

/** Files are a source's files by their path below its folder. */
export type Files = Map<string, File>

export interface Options {
  name?: string
  node?: string
  pool?: string
  main?: string
  vm?: string
  deployment?: string
  new_macs?: boolean
  skip_first_boot?: boolean
  networks: Record<string, string>
  disks: Record<string, string>
  properties: Record<string, string>
  export?: Objects['Export']
}

export interface Choices {
  main?: string[]
  vms?: string[]
  deployments?: string[]
  properties?: { key: string; default?: string; secret?: boolean; required?: boolean }[]
  disks?: string[]
  networks?: string[]
}

export interface ImportPlan {
  vm: Objects['VM']
  findings: { outcome: string; item: string; detail: string; hint?: string }[] | null
  note_details?: Objects['Note'][]
  node?: string
  pool: string
  resumes?: boolean
}

export interface Message {
  read?: { file: string; offset: number; length?: number }
  choices?: Choices
  plan?: ImportPlan
  progress?: { done_bytes: number; total_bytes: number }
  done?: { vm: Objects['VM'] }
  error?: ProblemBody
}

interface Request {
  tenant: string
  files: Files
  options: Options
  plan: boolean
  signal: AbortSignal
  watch: (message: Message) => void
}

export function listOf(files: Files): { name: string; size_bytes: number; version: string }[] {
  return [...files].map(([name, file]) => ({ name, size_bytes: file.size, version: String(file.lastModified) }))
}

/** serve answers the node's reads until it is done. Only the requested ranges are in memory. */
export function serve({ tenant, files, options, plan, signal, watch }: Request): Promise<Objects['VM']> {
  const query = new URLSearchParams({ tenant, plan: String(plan) })
  const socket = new WebSocket(`${location.origin.replace('http', 'ws')}/v1/import/vm?${query}`, 'debvisor')

  async function answer({ file, offset, length = 0 }: NonNullable<Message['read']>): Promise<void> {
    const range = files.get(file)?.slice(offset, offset + length)
    const bytes = await range?.arrayBuffer().catch(() => undefined)
    if (!bytes) throw new Problem({ code: 'conflict', message: t.unreadable(file) })
    if (socket.readyState === WebSocket.OPEN) socket.send(bytes)
  }

  const result = new Promise<Objects['VM']>((resolve, reject) => {
    let answered = Promise.resolve() // keeps the answers in the order of the reads
    signal.addEventListener('abort', () => reject(signal.reason))
    socket.onopen = () => socket.send(JSON.stringify({ ...options, files: listOf(files) }))
    socket.onclose = () => reject(new Problem({ code: 'unavailable', message: t.disconnected }))
    socket.onmessage = ({ data }: MessageEvent<string>) => {
      const message = JSON.parse(data) as Message
      const { read, error, done } = message
      if (read) {
        answered = answered.then(() => answer(read))
        answered.catch(reject)
      } else if (error) reject(new Problem(error))
      else if (done) resolve(done.vm)
      else watch(message)
    }
  })
  return result.finally(() => socket.close())
}
