import type { Objects } from '../../api/client'
import { useAttention } from '../../health/attention.svelte'
import type { Finding } from '../../health/finding'
import { followChanges } from '../../live/changes.svelte'
import { polled } from '../../live/polled.svelte'
import { follow } from '../../live/store.svelte'

const outageCodes = ['node_down', 'pool_unavailable', 'vm_down', 'volume_lost', 'vms_failed_over']
const attackCodes = ['backup_anomaly', 'copies_held']
const interval = 10_000 // ms: the loss of each VM grows while nothing changes

export interface Incidents {
  /** Stays true after the last incident, whose card may have a final step. */
  readonly seen: boolean
  readonly outages: Objects['Incident'][]
  readonly attacks: Finding[]
  /** Whether a card already shows a finding. */
  covers: (finding: Finding) => boolean
}

/** followIncidents asks the server only once a condition points to an outage. */
export function followIncidents(): Incidents {
  const attention = useAttention()
  const isOutage = ({ condition }: Finding): boolean => outageCodes.includes(condition?.code ?? '')
  const isAttack = ({ kind, condition }: Finding): boolean => kind === 'vm' && attackCodes.includes(condition?.code ?? '')
  let outages = $state.raw<Objects['Incident'][]>([])
  let seen = $state(false)
  const attacks = $derived(attention.findings.filter(isAttack))
  const wanted = $derived(outages.length > 0 || attention.findings.some(isOutage))
  const changes = followChanges(['node', 'pool', 'instance', 'replica'])
  const list = polled<Objects['Incident'][]>(() => (wanted ? '/v1/incidents?tenant=*' : undefined), changes, true, interval)
  const vms = follow('vm')
  const objectsOf = ({ tenant, vm }: Objects['IncidentVM']): string[] => [
    `vm/${tenant}/${vm}`,
    ...(vms.get(`${tenant}/${vm}`)?.disks ?? []).map(({ volume }) => `volume/${tenant}/${volume}`),
  ]
  const shown = $derived(new Set(outages.flatMap(({ cause, vms }) => [`${cause.kind}/${cause.name}`, ...(vms ?? []).flatMap(objectsOf)])))

  $effect(() => {
    if (list.now || list.problem) outages = list.now ?? [] // without a card, the findings are listed again
    if (list.now?.length || attacks.length) seen = true
  })
  return {
    get seen() {
      return seen
    },
    get outages() {
      return outages
    },
    get attacks() {
      return attacks
    },
    covers(finding) {
      const key = [finding.kind, finding.tenant, finding.name].filter(Boolean).join('/')
      if (finding.level === 'unknown' && shown.has(finding.condition?.caused_by ?? '')) return true
      return isAttack(finding) || (isOutage(finding) && shown.has(key))
    },
  }
}
