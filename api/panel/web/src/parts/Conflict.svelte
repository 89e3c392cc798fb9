<script lang="ts">
  import form from '$/texts/en/form'
  import Button from './Button.svelte'
  import Diff from './Diff.svelte'
  import { wordsOf } from './fields'
  import type { Body } from './form'
  import { merge } from './merge'

  interface Props {
    base: object // the object that the form started with
    mine: object // with the user's edits
    theirs: object // as it is stored now
    rebase: (merged: Body) => void // the form continues with these values, and with theirs as its base
  }
  let { base, mine, theirs, rebase }: Props = $props()

  const t = form.conflict
  const { merged, conflicts } = $derived(merge(base, mine, theirs, 'mine'))
  const replaced = $derived('id' in base && 'id' in theirs && base.id !== theirs.id)
</script>

<div class="conflict" role="alert">
  <strong>{t.title}</strong>
  {#if replaced}
    <p>{t.replaced}</p>
  {:else}
    <Diff before={base} after={theirs} />
    <p>{conflicts.length ? t.both(conflicts.map(wordsOf).join(', ')) : t.kept}</p>
    <div class="choices">
      <Button onclick={() => rebase(merged)}>{conflicts.length ? t.mine : t.merge}</Button>
      {#if conflicts.length}<Button onclick={() => rebase(merge(base, mine, theirs, 'theirs').merged)}>{t.theirs}</Button>{/if}
    </div>
  {/if}
</div>

<style>
  .conflict {
    display: grid;
    gap: var(--space-2);
    padding: var(--space-3) var(--space-4);
    border: 1px solid var(--warn);
    border-radius: var(--radius-large);
    background: var(--surface);
  }
  strong {
    color: var(--warn);
    font-weight: 600;
  }
  .choices {
    display: flex;
    flex-wrap: wrap;
    gap: var(--space-2);
  }
</style>
