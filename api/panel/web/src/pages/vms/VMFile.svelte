<script lang="ts">
  import { type Objects, api, data } from '$/api/client'
  import { bytes, number } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import Card from '$/parts/Card.svelte'
  import Copy from '$/parts/Copy.svelte'
  import Facts from '$/parts/Facts.svelte'
  import { form as f } from '$/texts/en/vms'

  // Beside a VM form: the tenant's remaining quota, and the VM as HCL once the form is complete.
  let { vm, tenant }: { vm: Objects['VM'] | undefined; tenant: string } = $props()

  const pause = 250 // ms without a change, after which it is written as HCL
  const usage = polled<Objects['TenantUsage']>(() => `/v1/usage?tenant=${tenant}`)
  let text = $state('')

  $effect(() => {
    if (!vm) return
    const body = { ...vm, tenant }
    let current = true
    const timer = setTimeout(() => {
      data(api.POST('/v1/hcl/{kind}', { params: { path: { kind: 'vm' } }, body })).then(
        (file) => current && (text = file.text),
        () => current && (text = ''), // the plan says what is wrong
      )
    }, pause)
    return () => {
      current = false
      clearTimeout(timer)
    }
  })

  const bounds = $derived.by(() => {
    const quota = (usage.now?.quota ?? {}) as Record<string, number | undefined>
    const total = (usage.now?.total ?? {}) as Record<string, number | undefined>
    return Object.entries(quota).flatMap(([field, whole]) => {
      if (typeof whole !== 'number' || field === 'job_runs_per_day') return []
      const show = field.endsWith('_bytes') ? (n: number) => bytes(n) : (n: number) => number(n)
      return [{ name: field.replace('_bytes', ''), value: f.left(show(Math.max(0, whole - (total[field] ?? 0))), show(whole)) }]
    })
  })
</script>

{#if bounds.length}<Card title={f.quota}><Facts facts={bounds} /></Card>{/if}
{#if text && vm}
  <Card title={f.hcl}>
    {#snippet more()}<Copy {text} />{/snippet}
    <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
    <pre tabindex="0">{text}</pre>
    <p class="soft">{f.hclHint}</p>
  </Card>
{/if}

<style>
  pre {
    padding: var(--space-3);
    border-radius: var(--radius);
    background: var(--sunk);
    font-size: var(--type-small);
    overflow-x: auto;
  }
  p {
    margin-top: var(--space-2);
    font-size: var(--type-small);
  }
</style>
