<script lang="ts">
  import Sentence from '$/act/Sentence.svelte'
  import { linkOf } from '$/act/links'
  import type { Objects } from '$/api/client'
  import t from '$/texts/en/connection'
  import State from './State.svelte'
  import type { Tone } from './tone'

  let { steps }: { steps: Objects['LDAPStep'][] } = $props()

  const tones: Record<string, Tone> = { ok: 'good', warning: 'warn', failed: 'bad' }
</script>

<ol>
  {#each steps as step, i (i)}
    <li>
      <State tone={tones[step.result] ?? 'idle'} text={t.step(step.name, step.result)} />
      <div>
        {step.detail}
        {#if step.next}<p class="soft"><Sentence text={step.next} hint={step.hint} link={linkOf({ command: step.command })} /></p>{/if}
      </div>
    </li>
  {/each}
</ol>

<style>
  ol {
    display: grid;
    gap: var(--space-3);
  }
  li {
    display: grid;
    grid-template-columns: 150px minmax(0, 1fr);
    align-items: start;
    overflow-wrap: anywhere;
  }
</style>
