<script lang="ts">
  import { kinds } from '$/api/kinds'
  import Button from '$/parts/Button.svelte'
  import { wordsOf } from '$/parts/fields'
  import { refusal } from '$/session/can.svelte'
  import { session } from '$/session/session.svelte'
  import t from '$/texts/en/objects'
  import { type Kind, createHref } from './href'

  let { kind, preset, label, look = 'primary' }: { kind: Kind; preset?: object; label?: string; look?: 'primary' | 'plain' } = $props()

  const reason = $derived(refusal('create', kind, kinds[kind].tenantScope ? session.tenant : undefined))
</script>

<Button {look} icon="plus" href={createHref(kind, preset)} {reason}>{label ?? t.create(wordsOf(kind))}</Button>
