<script lang="ts">
  import Button from '$/parts/Button.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/objects'
  import { type Kind, editHref } from './href'
  import type { Stored } from './schema'

  let { kind, object, label = t.edit }: { kind: Kind; object: Stored; label?: string } = $props()

  const { name, tenant } = $derived(object)
</script>

<Button icon="edit" href={editHref(kind, name, tenant)} reason={refusal('update', kind, tenant, name)}>{label}</Button>
