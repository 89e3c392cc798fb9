import { type Objects, send } from '../../api/client'
import { can, refusal } from '../../session/can.svelte'
import { session } from '../../session/session.svelte'
import { hrefOf } from '../registry'

/** Scanned is an image, a VM or a node. */
export interface Scanned {
  kind: string
  tenant?: string
  name: string
}

export const reportHref = ({ kind, tenant, name }: Scanned): string => `${hrefOf(kind, name, tenant)}/vulnerabilities`

/** reportPath is the API path of an object's report, or of something below it. */
export function reportPath({ kind, tenant, name }: Scanned, below = ''): string {
  return `/v1/vulnerabilities/${kind}/${name}${below}${tenant ? `?tenant=${tenant}` : ''}`
}

/** scanRefusal is why the user may not scan an object. Users who create VMs may scan images, because a rule may need the score. */
export function scanRefusal({ kind, tenant = '', name }: Scanned): string | undefined {
  if (kind === 'image' && can('create', 'vm', session.tenant).allowed) return undefined
  return refusal(kind === 'vm' ? 'execute' : 'update', kind, tenant, name)
}

/** scan takes a new inventory and waits for its score. The server holds each request for a few seconds. */
export async function scan(object: Scanned): Promise<void> {
  const path = reportPath(object, '/scan')
  let progress: Objects['VulnScan'] | undefined
  while (!progress?.done) progress = (await send<Objects['VulnScan']>({ method: 'POST', path, body: { token: progress?.token } })).answer
}
