import { toast } from '../../act/act.svelte'
import { type Objects, Problem } from '../../api/client'
import { Work, storageKey } from '../../flow/flow.svelte'
import { route } from '../../route.svelte'
import t from '../../texts/en/imports'
import { type Choices, type Files, type ImportPlan, type Message, type Options, listOf, serve } from './protocol'

const manifestBytesMax = 3 << 20

/** Attempt is what the browser keeps of an unfinished import, which resumes only with the same options. */
interface Attempt {
  options: Options // without the values of secrets
  secrets: string[]
}

/** Import is one source, from its choice until its VM exists. */
export class Import {
  options = $state<Options>({ networks: {}, disks: {}, properties: {} })
  choices = $state.raw<Choices>({})
  secretsToRepeat: string[] = []
  started = $state(false)
  paused = $state(false)
  progress = $state.raw<Message['progress']>()
  vm = $state.raw<Objects['VM']>()
  readonly transfer = new Work()
  private connection = new AbortController()

  constructor(
    readonly tenant: string,
    readonly files: Files,
    private readonly key: string,
    readonly manifest?: Objects['Export'],
  ) {
    const earlier = JSON.parse(localStorage.getItem(key) ?? 'null') as Attempt | null
    if (!earlier) return
    this.options = earlier.options
    this.secretsToRepeat = earlier.secrets
  }

  /** select chooses another VM or variant of the source, to which the earlier mappings do not apply. */
  select(field: 'main' | 'vm' | 'deployment', value: string): void {
    const { main, vms, deployments } = this.choices
    const cleared = { main: { vm: '', deployment: '' }, vm: {}, deployment: {} }[field]
    this.options = { ...this.options, ...cleared, [field]: value, networks: {}, disks: {}, properties: {} }
    this.choices = field === 'main' ? { main } : { main, vms, deployments }
    this.secretsToRepeat = []
  }

  async plan(options: Options, signal: AbortSignal): Promise<ImportPlan | undefined> {
    let plan: ImportPlan | undefined
    const watch = (message: Message): void => {
      plan ??= message.plan
      // A refusal ends the list early, and the field that caused it must stay.
      if (message.choices) this.choices = { ...this.choices, disks: [], ...message.choices }
    }
    await serve({ tenant: this.tenant, files: this.files, options: { ...options, export: this.manifest }, plan: true, signal, watch })
    return plan
  }

  /** run starts or resumes the transfer. */
  async run(): Promise<void> {
    if (this.transfer.busy) return
    this.started = true
    this.paused = false
    this.connection = new AbortController()
    const options = { ...$state.snapshot(this.options), export: this.manifest }
    const watch = ({ progress }: Message): void => {
      this.progress = progress ?? this.progress
    }
    await this.transfer.run(async () => {
      this.saveAttempt()
      this.vm = await serve({ tenant: this.tenant, files: this.files, options, plan: false, signal: this.connection.signal, watch })
      localStorage.removeItem(this.key)
    })
    if (route.path === '/import') return
    if (this.vm) toast(t.done(this.vm.name))
    else toast(t.failed(this.transfer.problem?.message ?? ''), { bad: true })
  }

  pause(): void {
    this.paused = true
    this.connection.abort()
  }

  private saveAttempt(): void {
    const { properties } = this.options
    const secrets = (this.choices.properties ?? []).filter(({ key, secret }) => secret && properties[key]).map(({ key }) => key)
    const others = Object.entries(properties).filter(([key]) => !secrets.includes(key))
    const attempt: Attempt = { options: { ...this.options, properties: Object.fromEntries(others) }, secrets }
    localStorage.setItem(this.key, JSON.stringify(attempt))
  }
}

/** importing outlives the page, so that a transfer continues while the user works elsewhere in the panel. */
export const importing = $state<{ source?: Import }>({})

async function readManifest(file: File): Promise<Objects['Export']> {
  const text = await file.slice(0, manifestBytesMax).text()
  const invalid = new Problem({ code: 'invalid', message: t.badManifest })
  let manifest: Objects['Export'] | null
  try {
    manifest = JSON.parse(text) as Objects['Export'] | null
  } catch {
    throw invalid
  }
  if (!manifest?.vm || !Array.isArray(manifest.images ?? [])) throw invalid
  return manifest
}

async function fingerprint(files: Files): Promise<string> {
  const lines = listOf(files).map((file) => JSON.stringify(file))
  const sum = await crypto.subtle.digest('SHA-256', new TextEncoder().encode(lines.sort().join()))
  return btoa(String.fromCharCode(...new Uint8Array(sum)))
}

/** chooseSource begins an import from chosen files, or from the files of a chosen folder. It leaves a running transfer alone. */
export async function chooseSource(tenant: string, chosen: File[]): Promise<void> {
  if (!chosen.length || importing.source?.transfer.busy) return
  const files: Files = new Map(chosen.map((file) => [file.webkitRelativePath.replace(/^[^/]*\//, '') || file.name, file]))
  const file = files.get('manifest.json')
  const manifest = file && (await readManifest(file))
  const key = storageKey(`import/${await fingerprint(files)}`, tenant)
  importing.source = new Import(tenant, files, key, manifest)
}
