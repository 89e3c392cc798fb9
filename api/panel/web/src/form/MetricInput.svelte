<script lang="ts">
  import { polled } from '$/live/polled.svelte'
  import ValueInput from './ValueInput.svelte'
  import type { InputProps } from './draft'
  import { chartedMetrics, metricTitle } from './metric'

  // Offers the metrics of the cluster, in words.
  let { field, value, place, set }: InputProps = $props()

  const recorded = polled<{ data?: string[] }>(() => '/v1/prometheus/api/v1/label/__name__/values', undefined, false)
  const suggested = $derived([...new Set([...chartedMetrics, ...(recorded.now?.data ?? [])])])
  const titles = $derived(Object.fromEntries(suggested.map((name) => [name, metricTitle(name)])))
</script>

<ValueInput field={{ ...field, suggested, titles }} {value} {place} {set} />
