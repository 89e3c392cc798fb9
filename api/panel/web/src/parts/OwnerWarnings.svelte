<script lang="ts">
  import { act } from '$/act/act.svelte'
  import { tenantFlag } from '$/act/flags'
  import { type Problem, api, data, problemOf } from '$/api/client'
  import { live } from '$/live/store.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/parts'
  import Button from './Button.svelte'
  import ProblemView from './ProblemView.svelte'
  import Warnings from './Warnings.svelte'

  let { kind, name, tenant }: { kind: string; name: string; tenant?: string } = $props()

  let warnings = $state.raw<string[]>([])
  let problem = $state.raw<Problem>()

  async function read(): Promise<void> {
    try {
      const found = await data(api.GET('/v1/owners', { params: { query: { kind, name, tenant } } }))
      warnings = found?.[0]?.hints ?? found?.[0]?.warnings ?? []
      problem = undefined
    } catch (cause) {
      problem = problemOf(cause)
    }
  }

  $effect(() => {
    const relevant = [kind, 'user', 'api_key', 'role']
    void read()
    return live.onRecord((record) => {
      if (record.changes?.some((change) => relevant.includes(change.kind))) void read()
    })
  })

  function takeOver(): void {
    act({
      title: `${t.owner.take}: ${name}`,
      verb: t.owner.take,
      done: t.owner.taken,
      danger: true, // suspended deletions resume
      steps: [{ name, change: { method: 'POST', path: `/v1/owners/${kind}/${name}`, query: tenant ? { tenant } : {} } }],
      command: () => ['owner', 'take', `${kind}/${name}`, ...(tenant ? tenantFlag(tenant) : [])],
    })
  }
</script>

{#if problem}<ProblemView {problem} retry={read} />{/if}
<Warnings {warnings}>
  {#snippet more()}<Button reason={refusal('update', kind, tenant, name)} onclick={takeOver}>{t.owner.take}</Button>{/snippet}
</Warnings>
