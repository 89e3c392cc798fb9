<script lang="ts">
  import type { Objects } from '$/api/client'
  import { bytes } from '$/format'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import t from '$/texts/en/stores'

  let { salvage }: { salvage: Objects['Salvage'] } = $props()
</script>

<Card title={t.salvaged}>
  <Facts
    facts={[
      { name: t.note, value: salvage.note, hidden: !salvage.note },
      { name: t.copied, value: bytes(salvage.copied_bytes ?? 0) },
      { name: t.zeroed, value: bytes(salvage.zeroed_bytes ?? 0) },
    ]}
  />
  {#each salvage.zeroed ?? [] as range (range.offset_bytes)}
    <div class="soft number">{t.range(range.offset_bytes, range.length_bytes)}</div>
  {/each}
</Card>
