<script lang="ts">
  import { listOf } from '$/pages/registry'
  import Button from '$/parts/Button.svelte'
  import { route } from '$/route.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/objects'
  import { deleteObjects } from './actions'
  import type { Kind } from './href'
  import type { Stored } from './schema'

  let { kind, object, then }: { kind: Kind; object: Stored; then?: () => void } = $props() // then defaults to opening the kind's list

  function remove(): void {
    const list = listOf(kind)
    deleteObjects(kind, [object], then ?? (() => route.go(list)))
  }
</script>

<Button icon="delete" reason={refusal('delete', kind, object.tenant, object.name)} onclick={remove}>{t.delete}</Button>
