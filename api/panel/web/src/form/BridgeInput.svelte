<script lang="ts">
  import { follow } from '$/live/store.svelte'
  import texts from '$/texts/en/inputs'
  import ValueInput from './ValueInput.svelte'
  import type { InputProps } from './draft'

  // Offers the bridges that the nodes report, and says how many nodes have each.
  let { field, value, place, set }: InputProps = $props()

  const t = texts.bridge
  const nodes = follow('node')
  const hosts = $derived(nodes.items.filter((node) => !node.witness))
  const reported = $derived(hosts.flatMap((node) => node.network?.bridges ?? []).map(({ name }) => name))
  const suggested = $derived([...new Set(reported)].sort())
  const titles = $derived(Object.fromEntries([...suggested, String(value)].map((name) => [name, titleOf(name)])))

  function titleOf(name: string): string {
    const count = reported.filter((one) => one === name).length
    if (!count) return hosts.some((node) => node.network) ? t.nowhere(name) : name
    return count === hosts.length ? t.everywhere(name) : t.some(name, count, hosts.length)
  }
</script>

<ValueInput field={{ ...field, suggested, titles }} {value} {place} {set} />
