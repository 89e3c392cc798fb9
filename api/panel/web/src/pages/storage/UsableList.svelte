<script lang="ts">
  import Rows from '$/parts/Rows.svelte'
  import { session } from '$/session/session.svelte'
  import t from '$/texts/en/storage'
  import { usableStorage } from './usable.svelte'

  // The names of pools or backup stores, for a user who may use them but not read them.
  let { of }: { of: 'pools' | 'stores' } = $props()

  const usable = usableStorage(() => session.tenant)
  const rows = $derived(usable[of].map((one) => [{ text: one.name }, { text: one.default ? t.usable.defaults[of] : '' }]))
</script>

{#if usable.loaded}<Rows heads={[t.name, t.usable.use]} {rows} empty={t.usable.none} />{/if}
