<script lang="ts">
  import Icon from '$/parts/Icon.svelte'
  import { refusal } from '$/session/can.svelte'
  import type { Action } from './actions'
  import type { Guest } from './guest'

  // The items of a Menu with actions on a VM.
  let { guest, actions, close }: { guest: Guest; actions: Action[]; close: () => void } = $props()

  function choose({ run }: Action): void {
    run()
    close()
  }
</script>

{#each actions as action (action.title)}
  {@const reason = action.reason ?? refusal(action.verb, 'vm', guest.vm.tenant, guest.vm.name)}
  <button class="item" class:danger={action.verb === 'delete'} aria-disabled={reason ? 'true' : undefined} title={reason} onclick={() => reason || choose(action)}>
    <Icon name={action.icon} />{action.title}
  </button>
{/each}
