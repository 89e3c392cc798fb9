<script lang="ts">
  import t from '$/texts/en/health'
  import Findings from './Findings.svelte'
  import { useAttention } from './attention.svelte'
  import { type Subject, causesOf, isProblem, nameOf } from './finding'

  // The problems and alerts of an object and its parts, with their causes. Without any, there is no card.
  let { subjects }: { subjects: Subject[] } = $props()

  const attention = useAttention()
  const keyOf = (subject: Subject): string => `${subject.kind}/${nameOf(subject)}`
  const findings = $derived.by(() => {
    const keys = new Set(subjects.map(keyOf))
    const own = attention.findings.filter((finding) => keys.has(keyOf(finding)))
    return [...new Set([...own.flatMap(causesOf), ...own])].filter(isProblem)
  })
</script>

{#if findings.length}<section aria-label={t.title}><Findings {findings} own max={3} /></section>{/if}

<style>
  section {
    padding: var(--space-1) var(--space-4);
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
    background: var(--surface);
  }
</style>
