<script lang="ts">
  import ObjectForm from '$/act/ObjectForm.svelte'
  import { flags, tenantFlag } from '$/act/flags'
  import { type Input, sizeOf } from '$/parts/form'
  import { session } from '$/session/session.svelte'
  import t from '$/texts/en/images'
  import { formatInput } from './image'

  const tenant = $derived(session.tenant)

  const inputs: Input[] = [
    { field: 'name', label: t.name, required: true },
    formatInput,
    { field: 'url', label: t.url, hint: t.form.urlHint, required: true },
    { field: 'checksum', label: t.source, hint: t.form.checksumHint, required: true },
    { field: 'size_bytes', label: t.size, hint: t.form.sizeHint, type: 'size' },
    { field: 'description', label: t.description },
    { field: 'labels', label: t.labels, hint: t.labelsHint, type: 'labels' },
  ]

  function command(image: Record<string, any>): string[] {
    const { name, url, checksum, format, description } = image
    const size = image.size_bytes && sizeOf(image.size_bytes).replace(' ', '')
    const label = Object.entries(image.labels ?? {}).map((pair) => pair.join('='))
    return ['image', 'create', name, ...flags({ url, checksum, format, size, description, label }), ...tenantFlag(tenant)]
  }
</script>

<ObjectForm kind="image" title={t.fetch} above={{ title: t.title, href: '/images' }} {inputs} {tenant} {command} href={(name) => `/images/${tenant}/${name}`} />
