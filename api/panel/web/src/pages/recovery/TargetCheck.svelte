<script lang="ts">
  import { type Objects, send } from '$/api/client'
  import { preview } from '$/flow/flow.svelte'
  import Card from '$/parts/Card.svelte'
  import State from '$/parts/State.svelte'
  import type { Body } from '$/parts/form'
  import texts from '$/texts/en/recovery'

  // Asks the target regions whether the VMs of an unsaved plan could start there.
  let { draft, tenant, report }: { draft: Body; tenant: string; report: (obstacle: string | undefined) => void } = $props()

  const t = texts.setup
  const complete = $derived(!!draft.name && !!(draft.vms ?? draft.selector))
  const check = preview(
    () => (complete ? draft : undefined),
    async (body) => {
      const path = `/v1/recovery_plans/${encodeURIComponent(String(body.name))}/check`
      return (await send<Objects['FailoverPreview'][]>({ method: 'POST', path, query: { tenant }, body })).answer
    },
  )
  const refusal = $derived(check.problem?.message ?? check.answer?.find((target) => target.problem)?.problem)
  const waiting = $derived(complete ? t.checking : t.incomplete)
  $effect(() => report(refusal ?? (check.answer ? undefined : waiting)))
</script>

<Card title={t.check}>
  <div role="status">
    {#each check.answer ?? [] as target (target.to)}
      <p><State long tone={target.problem ? 'bad' : 'good'} text={target.problem ?? t.fits(target.to, target.vms?.length ?? 0)} /></p>
      {#each target.notes ?? [] as note, i (i)}<p class="soft">{note}</p>{/each}
    {:else}
      <p><State long tone={refusal ? 'bad' : 'idle'} text={refusal ?? waiting} /></p>
    {/each}
  </div>
</Card>
