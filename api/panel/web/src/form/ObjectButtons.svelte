<script lang="ts">
  import DeleteButton from './DeleteButton.svelte'
  import EditButton from './EditButton.svelte'
  import type { Kind } from './href'
  import type { Stored } from './schema'

  let { kind, object, then }: { kind: Kind; object: Stored; then?: () => void } = $props()
</script>

<EditButton {kind} {object} />
<DeleteButton {kind} {object} {then} />
