<script lang="ts">
  import { consent } from '$/api/client'
  import Button from '$/parts/Button.svelte'
  import Dialog from '$/parts/Dialog.svelte'
  import parts from '$/texts/en/parts'
  import t from '$/texts/en/plans'

  // Asks about each change that the API has refused because it would lose data, one after the other.
  let questions = $state.raw<{ losses: string[]; resolve: (accepted: boolean) => void }[]>([])
  consent.ask = (losses) => new Promise((resolve) => (questions = [...questions, { losses, resolve }]))

  function answer(question: (typeof questions)[number], accepted: boolean): void {
    question.resolve(accepted)
    questions = questions.filter((other) => other !== question)
  }
</script>

{#each questions.slice(0, 1) as question (question)}
  <Dialog title={t.loss.title} close={() => answer(question, false)} firm>
    <p>{t.loss.about}</p>
    <ul>
      {#each question.losses as loss, i (i)}<li>{loss}</li>{/each}
    </ul>
    {#snippet footer()}
      <Button onclick={() => answer(question, false)}>{parts.cancel}</Button>
      <Button look="danger" onclick={() => answer(question, true)}>{t.loss.accept}</Button>
    {/snippet}
  </Dialog>
{/each}

<style>
  li {
    overflow-wrap: anywhere;
  }
  li::first-letter {
    text-transform: uppercase;
  }
</style>
