<script lang="ts">
  import Icon from '$/parts/Icon.svelte'
  import t from '$/texts/en/flow'

  // steps has the titles by ID, in order. step is an ID, or "done".
  let { steps, step }: { steps: Record<string, string>; step: string } = $props()

  const position = $derived([...Object.keys(steps), 'done'].indexOf(step))
</script>

<ol aria-label={t.steps}>
  {#each Object.values(steps) as name, i (name)}
    <li class={{ complete: i < position }} aria-current={i === position ? 'step' : undefined}>
      <span class="mark" aria-hidden="true">{#if i < position}<Icon name="check" size={14} />{:else}{i + 1}{/if}</span>
      {name}
      {#if i < position}<span class="unseen">{t.completed}</span>{/if}
    </li>
  {/each}
</ol>

<style>
  ol {
    display: flex;
    flex-wrap: wrap;
    gap: var(--space-2) var(--space-5);
  }
  li {
    display: flex;
    align-items: center;
    gap: var(--space-2);
    color: var(--text-soft);
  }
  .mark {
    display: grid;
    place-content: center;
    width: 24px;
    height: 24px;
    border: 1px solid var(--line-strong);
    border-radius: 50%;
    font-size: var(--type-small);
  }
  [aria-current] {
    color: var(--text);
    font-weight: 600;
  }
  [aria-current] .mark {
    border-color: var(--accent);
    background: var(--accent);
    color: var(--on-accent);
  }
  .complete .mark {
    border-color: var(--good);
    background: var(--good-soft);
    color: var(--good);
  }
  @media (max-width: 720px) {
    ol {
      gap: var(--space-2);
      font-size: var(--type-small);
    }
    li {
      gap: 3px;
    }
    .mark {
      width: 20px;
      height: 20px;
    }
  }
</style>
