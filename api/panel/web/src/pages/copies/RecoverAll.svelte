<script lang="ts">
  import type { Objects } from '$/api/client'
  import { useAttention } from '$/health/attention.svelte'
  import { polled } from '$/live/polled.svelte'
  import Button from '$/parts/Button.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/copies'
  import { recoverAll } from './copies'

  // The button is there only while VMs have lost disks.
  const attention = useAttention()
  const critical = $derived(attention.findings.filter(({ level }) => level === 'critical').length)
  const lost = polled<Objects['LostVMs']>(() => (critical ? `/v1/lost_vms?tenant=${settings.tenant || '*'}` : undefined), () => attention.findings)
</script>

{#if lost.now?.items?.length}
  {const vms = $derived(lost.now)}
  <Button icon="history" onclick={() => recoverAll(vms)}>{t.recoverAll(lost.now.items.length)}</Button>
{/if}
