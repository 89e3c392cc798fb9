<script lang="ts">
  import type { MenuItem } from '$/frame/contextmenu.svelte'
  import Icon from './Icon.svelte'

  let { items, close, role }: { items: MenuItem[]; close: () => void; role?: 'menuitem' } = $props()

  function choose({ run }: MenuItem): void {
    close()
    run()
  }
</script>

{#each items as item (item.title)}
  {const reason = $derived(item.refusal?.())}
  <button
    class={['item', { danger: item.danger }]}
    {role}
    aria-disabled={reason ? 'true' : undefined}
    title={reason}
    onclick={() => reason || choose(item)}
  >
    <Icon name={item.icon} />{item.title}
  </button>
{/each}
