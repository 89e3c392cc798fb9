<script lang="ts">
  import { untrack } from 'svelte'
  import PlannedForm from '$/act/PlannedForm.svelte'
  import { flags, tenantFlag } from '$/act/flags'
  import Card from '$/parts/Card.svelte'
  import Inputs from '$/parts/Inputs.svelte'
  import { type Input, bodyOf, draftOf, sizeOf } from '$/parts/form'
  import { route } from '$/route.svelte'
  import { session } from '$/session/session.svelte'
  import t from '$/texts/en/images'
  import VMFileNotice from './VMFileNotice.svelte'
  import { formatInput } from './image'
  import { imageName } from './name'
  import { isVMFile } from './vmfile'

  const tenant = $derived(session.tenant)

  const inputs: Input[] = [
    { field: 'url', label: t.url, hint: t.form.urlHint, required: true },
    { field: 'name', label: t.name, required: true },
    formatInput,
    { field: 'checksum', label: t.source, hint: t.form.checksumHint, required: true },
    { field: 'size_bytes', label: t.size, hint: t.form.sizeHint, type: 'size' },
    { field: 'description', label: t.description },
    { field: 'labels', label: t.labels, hint: t.labelsHint, type: 'labels' },
  ]

  let draft = $state(draftOf(inputs))

  // The name follows the URL until the user changes it.
  let proposed = ''
  $effect(() => {
    const next = imageName(String(draft.url).replace(/[?#].*/, '').replace(/.*\//, ''))
    if (untrack(() => draft.name) === proposed) draft.name = next
    proposed = next
  })

  const { body, errors } = $derived(bodyOf(inputs, draft))
  const wholeVM = $derived(isVMFile(String(body.url ?? '').replace(/[?#].*/, '')) && body.format !== 'raw')
  const ready = $derived(!wholeVM && !Object.keys(errors).length && inputs.every(({ required, field }) => !required || body[field]))
  const command = $derived.by(() => {
    const { name, url, checksum, format, description } = body
    const size = body.size_bytes && sizeOf(Number(body.size_bytes)).replace(' ', '')
    const label = Object.entries(body.labels ?? {}).map((pair) => pair.join('='))
    return ['image', 'create', String(name), ...flags({ url, checksum, format, size, description, label }), ...tenantFlag(tenant)]
  })
</script>

<!-- The image's page shows whether the download succeeds. -->
<PlannedForm
  title={t.fetch}
  above={{ title: t.title, href: '/images' }}
  change={{ method: 'POST', path: '/v1/images', query: { tenant }, body }}
  {ready}
  waits={wholeVM ? t.form.vmFileTitle : undefined}
  fields={inputs.map(({ field }) => field)}
  verb={t.export}
  {command}
  done={() => route.go(`/images/${tenant}/${body.name}`)}
>
  {#snippet children(problem)}
    <Card><div class="fields"><Inputs {inputs} bind:draft {errors} {problem} /></div></Card>
    {#if wholeVM}<VMFileNotice />{/if}
  {/snippet}
</PlannedForm>
