<script lang="ts">
  import { chooseSource } from '$/pages/imports/import.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import { route } from '$/route.svelte'
  import { session } from '$/session/session.svelte'
  import areas from '$/texts/en/areas'
  import t from '$/texts/en/images'
  import { isVMArchive } from './vmfile'

  let { file }: { file?: File } = $props()

  async function open(): Promise<void> {
    if (file && isVMArchive(file.name)) await chooseSource(session.tenant, [file]) // a descriptor needs its disks too
    route.go('/import')
  }
</script>

<Card title={t.form.vmFileTitle}>
  {#snippet more()}<Button look="primary" icon="upload" onclick={open}>{areas.imports.title}</Button>{/snippet}
  <p role="status">{file ? t.form.vmFile : t.form.vmURL}</p>
</Card>
