<script lang="ts">
  import { region } from '$/api/region'
  import Flow from '$/flow/Flow.svelte'
  import { Work } from '$/flow/flow.svelte'
  import { bytes } from '$/format'
  import { follow } from '$/live/store.svelte'
  import { deleteVMs } from '$/pages/vms/actions'
  import { hrefOf } from '$/pages/vms/guest'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Field from '$/parts/Field.svelte'
  import Meter from '$/parts/Meter.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows from '$/parts/Rows.svelte'
  import { refusal } from '$/session/can.svelte'
  import { session } from '$/session/session.svelte'
  import areas from '$/texts/en/areas'
  import flow from '$/texts/en/flow'
  import t from '$/texts/en/imports'
  import ImportReview from './ImportReview.svelte'
  import { chooseSource, importing } from './import.svelte'

  const vms = follow('vm')
  const volumes = follow('volume')
  const reading = new Work()
  const source = $derived(importing.source)
  const tenant = $derived(source?.tenant ?? session.tenant)
  const obstacle = $derived(region ? t.otherRegion : refusal('create', 'vm', tenant))
  const incomplete = $derived(
    vms.items.filter((vm) => vm.tenant === tenant && vm.disks?.some((disk) => volumes.get(`${tenant}/${disk.volume}`)?.import)),
  )
  const step = $derived.by(() => {
    if (!source) return 'source'
    if (source.vm) return 'done'
    return source.started ? 'transfer' : 'review'
  })

  function choose(event: Event & { currentTarget: HTMLInputElement }): void {
    const files = [...(event.currentTarget.files ?? [])]
    void reading.run(() => chooseSource(tenant, files))
  }

  function reset(): void {
    importing.source = undefined
  }
</script>

<Flow
  title={areas.imports.title}
  above={{ title: areas.vms.title, href: '/vms' }}
  steps={t.steps}
  {step}
  reset={source?.transfer.busy ? undefined : reset}
  problem={reading.problem}
>
  {#if obstacle}
    <p role="alert">{obstacle}</p>
  {:else if !source}
    <p>{t.about}</p>
    <Card>
      <div class="flow-fields">
        <Field label={t.files} hint={t.filesHint}>
          {#snippet children(attributes)}<input {...attributes} type="file" multiple onchange={choose} />{/snippet}
        </Field>
        <Field label={t.folder} hint={t.folderHint}>
          {#snippet children(attributes)}<input {...attributes} type="file" webkitdirectory onchange={choose} />{/snippet}
        </Field>
      </div>
    </Card>
    <Card title={t.vsphere}>
      <p class="soft">{t.vsphereAbout}</p>
      <p><code>{t.vsphereCommand}</code></p>
    </Card>
  {:else if source.vm}
    <p>{t.done(source.vm.name)}</p>
    <div class="flow-buttons"><Button look="primary" href={hrefOf(source.vm)}>{flow.openVM}</Button></div>
  {:else if source.started}
    {const { done_bytes: sent = 0, total_bytes: total = 0 } = $derived({ ...source.progress })}
    {#if source.transfer.problem && !source.paused}<ProblemView problem={source.transfer.problem} />{/if}
    <Card><Meter calm label={t.transferred} used={sent} whole={total} text={total ? t.progress(bytes(sent), bytes(total)) : ''} /></Card>
    <p role="status">{source.transfer.busy ? t.keepOpen : t.stopped}</p>
    <div class="flow-buttons">
      {#if source.transfer.busy}
        <Button icon="pause" onclick={() => source.pause()}>{t.pause}</Button>
      {:else}
        <Button look="primary" onclick={() => source.run()}>{source.transfer.problem?.code === 'invalid' ? t.retry : t.resume}</Button>
        <Button onclick={() => (source.started = false)}>{flow.back}</Button>
      {/if}
    </div>
  {:else}
    {#key source}<ImportReview {source} />{/key}
  {/if}

  {#if incomplete.length && !source?.transfer.busy && step !== 'done'}
    <Card title={t.incomplete}>
      <p class="soft">{t.incompleteAbout}</p>
      <Rows
        heads={[flow.vm, '']}
        empty=""
        rows={incomplete.map((vm) => [
          { text: vm.name, href: hrefOf(vm) },
          { acts: [{ icon: 'delete', label: `${areas.vms.delete} ${vm.name}`, run: () => deleteVMs([vm]) }] },
        ])}
      />
    </Card>
  {/if}
</Flow>
