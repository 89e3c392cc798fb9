<script lang="ts">
  import { type Objects, type Problem, problemOf, send } from '$/api/client'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import { route } from '$/route.svelte'
  import texts from '$/texts/en/audit'

  const t = texts.repair
  const nodes = follow('node')
  let node = $state(route.query.get('node') ?? '')
  let acceptLoss = $state(false)
  let busy = $state(false)
  let result = $state('')
  let problem = $state.raw<Problem>()

  async function repair(): Promise<void> {
    busy = true
    result = ''
    problem = undefined
    try {
      const path = `/v1/nodes/${node}/repair-audit-log`
      const { answer } = await send<Objects['AuditRepair']>({ method: 'POST', path, body: { accept_loss: acceptLoss } })
      result = answer.recovering ? t.recovering : answer.damage ? t.acknowledged(answer.damage) : t.intact
    } catch (cause) {
      problem = problemOf(cause)
    }
    acceptLoss = false
    busy = false
  }
</script>

<Card title={t.title}>
  <div>
    <p class="soft">{t.about}</p>
    <select class="plain" aria-label={t.node} bind:value={node}>
      <option value="">{t.choose}</option>
      {#each nodes.items as { name } (name)}<option>{name}</option>{/each}
    </select>
    <label><input type="checkbox" bind:checked={acceptLoss} /> {t.acceptLoss}</label>
    <Button look={acceptLoss ? 'danger' : 'plain'} {busy} reason={nodes.get(node) ? undefined : t.choose} onclick={repair}>{t.title}</Button>
    {#if problem}<ProblemView {problem} />{/if}
    {#if result}<p role="status">{result}</p>{/if}
  </div>
</Card>

<style>
  div {
    display: grid;
    justify-items: start;
    gap: var(--space-3);
  }
</style>
