<script lang="ts">
  import { untrack } from 'svelte'
  import { verdicts } from '$/live/conditions.svelte'
  import Card from '$/parts/Card.svelte'
  import Conditions from '$/parts/Conditions.svelte'
  import t from '$/texts/en/objects'
  import type { Stored } from './schema'

  // The conditions of an object. The API refuses a kind that has none.
  let { kind, object }: { kind: string; object: Stored } = $props()

  const conditionsOf = verdicts(untrack(() => kind), () => object)
  const conditions = $derived(conditionsOf(object))
</script>

{#if conditions.length}<Card title={t.status}><Conditions {conditions} /></Card>{/if}
