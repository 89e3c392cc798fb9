<script lang="ts">
  import { toast } from '$/act/act.svelte'
  import { api, data, problemOf } from '$/api/client'
  import { saveText } from '$/flow/flow.svelte'
  import Button from '$/parts/Button.svelte'
  import t from '$/texts/en/tenants'

  // Saves the configuration of one tenant as HCL, or all that the user may read.
  let { tenant }: { tenant?: string } = $props()

  let busy = $state(false)

  async function run(): Promise<void> {
    busy = true
    try {
      const { text } = await data(api.GET('/v1/export', { params: { query: { tenant } } }))
      saveText(`${tenant ?? 'cluster'}.hcl`, text)
    } catch (cause) {
      toast(problemOf(cause).message, { bad: true })
    } finally {
      busy = false
    }
  }
</script>

<Button icon="download" {busy} onclick={run}>{tenant ? t.export : t.exportAll}</Button>
