<script lang="ts">
  import { Problem, api, data, problemOf } from '$/api/client'
  import { bytes } from '$/format'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Inputs from '$/parts/Inputs.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import type { Draft, Input } from '$/parts/form'
  import { refusal } from '$/session/can.svelte'
  import cluster from '$/texts/en/cluster'

  const t = cluster.backup
  const inputs: Input[] = [
    { field: 'passphrase', label: t.passphrase, hint: t.passphraseHint, type: 'password', required: true },
    { field: 'again', label: t.again, type: 'password', required: true },
  ]
  let draft = $state<Draft>({ passphrase: '', again: '' })
  let problem = $state.raw<Problem | undefined>()
  let status = $state('')

  async function download(event: SubmitEvent): Promise<void> {
    event.preventDefault()
    if (status === t.working) return
    ;[problem, status] = [undefined, t.working]
    try {
      if (draft.passphrase !== draft.again) throw new Problem({ message: t.differs, field: 'again' })
      // The node breaks the connection if the backup fails, so a file that arrives is complete.
      const file = await data(api.POST('/v1/cluster/backup', { body: { passphrase: String(draft.passphrase) }, parseAs: 'blob' }))
      const link = Object.assign(document.createElement('a'), { href: URL.createObjectURL(file) })
      link.download = `cluster-${new Date().toISOString().slice(0, 10)}.backup`
      link.click()
      setTimeout(() => URL.revokeObjectURL(link.href), 60_000)
      ;[draft, status] = [{ passphrase: '', again: '' }, t.done(link.download, bytes(file.size))]
    } catch (cause) {
      ;[problem, status] = [problemOf(cause), '']
    }
  }
</script>

<Card title={t.title}>
  <form onsubmit={download}>
    <p>{t.about}</p>
    <Inputs {inputs} bind:draft {problem} />
    {#if problem && !Object.keys(problem.fields).length}<ProblemView {problem} />{/if}
    <div><Button type="submit" look="primary" icon="download" reason={refusal('backup', 'cluster')}>{t.download}</Button></div>
    <p class="soft" role="status">{status}</p>
  </form>
</Card>

<style>
  form {
    display: grid;
    gap: var(--space-4);
    max-width: 560px;
  }
</style>
