<script lang="ts">
  import type { Change } from '$/api/client'
  import Copy from '$/parts/Copy.svelte'
  import t from '$/texts/en/parts'
  import { callOf, commandOf } from './call'

  // How to do the same elsewhere: on the command line, and by a call of the API.
  let { command, change }: { command?: readonly string[]; change: Change } = $props()

  const ways = $derived([...(command ? [{ name: t.act.command, text: commandOf(command) }] : []), { name: t.act.call, text: callOf(change) }])
</script>

<details>
  <summary>{t.act.same}</summary>
  {#each ways as { name, text } (name)}
    <div class="same"><span class="soft">{name}</span><code>{text}</code><Copy {text} /></div>
  {/each}
</details>

<style>
  summary {
    color: var(--text-soft);
    line-height: 24px;
    cursor: pointer;
  }
  .same {
    display: grid;
    grid-template-columns: 70px minmax(0, 1fr) auto;
    align-items: start;
    gap: var(--space-2);
    padding-top: var(--space-2);
  }
  code {
    padding: 6px 10px;
    border-radius: var(--radius);
    background: var(--sunk);
    overflow-wrap: anywhere;
  }
  span {
    padding-top: 6px;
  }
</style>
