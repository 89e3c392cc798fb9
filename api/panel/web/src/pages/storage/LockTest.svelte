<script lang="ts">
  import { type Objects, problemOf, send } from '$/api/client'
  import Dialog from '$/parts/Dialog.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows from '$/parts/Rows.svelte'
  import texts from '$/texts/en/storage'

  let { pool, close }: { pool: string; close: () => void } = $props()

  const t = texts.lockTest
  const run = () => send<Objects['LockTest'][]>({ method: 'POST', path: `/v1/pools/${pool}/test-locks` })
</script>

<Dialog title="{t.title}: {pool}" {close} wide>
  <p class="soft">{t.about}</p>
  {#await run()}
    <p role="status">{t.running}</p>
  {:then { answer }}
    <Rows
      heads={t.heads}
      empty={t.none}
      rows={answer.map(({ node, problem }) => [{ text: node }, problem ? { tone: 'warn', text: t.waits } : { tone: 'good', text: t.fast }, { text: problem }])}
    />
  {:catch cause}
    <ProblemView problem={problemOf(cause)} />
  {/await}
</Dialog>
