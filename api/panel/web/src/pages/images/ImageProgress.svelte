<script lang="ts">
  import { type Objects, Problem } from '$/api/client'
  import { bytes } from '$/format'
  import Card from '$/parts/Card.svelte'
  import Field from '$/parts/Field.svelte'
  import Meter from '$/parts/Meter.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import t from '$/texts/en/images'
  import { upload, uploads } from './upload.svelte'

  // How the bytes of an image come in, or what to do when they do not.
  let { image, fetch }: { image: Pick<Objects['Image'], 'name' | 'tenant' | 'url'>; fetch?: Objects['Task'] } = $props()

  const p = t.progress
  const tenant = $derived(image.tenant ?? 'default')
  const running = $derived(uploads.get(`${tenant}/${image.name}`))

  function choose(event: Event & { currentTarget: HTMLInputElement }): void {
    const file = event.currentTarget.files?.[0]
    if (file) void upload(tenant, image.name, file)
  }
</script>

{#if running?.problem}<ProblemView problem={running.problem} retry={() => upload(tenant, image.name, running.file)} />{/if}
{#if running && !running.problem}
  <Card title={p.title}>
    <Meter calm label={running.file.name} used={running.sent} whole={running.file.size} text={p.sent(bytes(running.sent), bytes(running.file.size))} />
    <p class="soft" role="status">{running.waiting ? p.again : p.stays}</p>
  </Card>
{:else if fetch && (fetch.state === 'running' || fetch.state === 'pending')}
  <Card title={t.fetching}><Meter calm label={fetch.step ?? ''} used={fetch.percent ?? 0} whole={100} text="{fetch.percent ?? 0} %" /></Card>
  {#if fetch.error}<ProblemView problem={new Problem(fetch.error)} />{/if}
{:else}
  {#if fetch?.error && !running}<ProblemView problem={new Problem(fetch.error)} />{/if}
  {#if !image.url}
    <Card title={t.missing}>
      <Field label={p.choose}>
        {#snippet children(attributes)}<input {...attributes} type="file" onchange={choose} />{/snippet}
      </Field>
    </Card>
  {/if}
{/if}

<style>
  p {
    margin-top: var(--space-2);
  }
</style>
