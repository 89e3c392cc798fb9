<script lang="ts">
  import { act } from '$/act/act.svelte'
  import Button from '$/parts/Button.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/setupha'
  import { haSetup } from './setupha'

  let { label = t.start, unmovable }: { label?: string; unmovable?: string } = $props()
</script>

<Button reason={refusal('update', 'config')} onclick={() => act(haSetup(unmovable))}>{label}</Button>
