<script lang="ts">
  import type { Problem } from '$/api/client'
  import Inputs from '$/parts/Inputs.svelte'
  import type { Draft } from '$/parts/form'
  import Advanced from './Advanced.svelte'
  import type { Section } from './settings'

  interface Props {
    sections: Section[]
    draft: Draft
    errors: Record<string, string>
    problem: Problem | undefined
  }
  let { sections, draft = $bindable(), errors, problem }: Props = $props()
</script>

{#each sections as { title, inputs } (title)}
  <Advanced {title} wrong={inputs.some(({ field }) => errors[field] ?? problem?.fields[field])}>
    <div class="fields"><Inputs {inputs} bind:draft {errors} {problem} /></div>
  </Advanced>
{/each}
