<script lang="ts">
  import type { Problem } from '$/api/client'
  import Inputs from '$/parts/Inputs.svelte'
  import type { Draft } from '$/parts/form'
  import Advanced from './Advanced.svelte'
  import SnapshotSchedule from './SnapshotSchedule.svelte'
  import { withLimits } from './hypervisor'
  import type { Section } from './settings'

  interface Props {
    sections: Section[]
    draft: Draft
    errors: Record<string, string>
    problem: Problem | undefined
    defaultHypervisor?: string
  }
  let { sections, draft = $bindable(), errors, problem, defaultHypervisor = 'kvm' }: Props = $props()
  const hypervisor = $derived(String(draft.hypervisor || defaultHypervisor))
</script>

{#each sections as { title, inputs } (title)}
  <Advanced {title} wrong={inputs.some(({ field }) => errors[field] ?? problem?.fields[field])}>
    {#if inputs[0]?.field.startsWith('snapshots.')}
      <SnapshotSchedule {inputs} bind:draft {errors} {problem} />
    {:else}
      <div class="fields"><Inputs inputs={withLimits(inputs, hypervisor)} bind:draft {errors} {problem} /></div>
    {/if}
  </Advanced>
{/each}
