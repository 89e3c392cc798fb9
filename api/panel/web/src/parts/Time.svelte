<script module lang="ts">
  import { clusterNow } from '$/clock'

  // One clock for all times of the page.
  const clock = $state({ now: clusterNow() })
  setInterval(() => (clock.now = clusterNow()), 10_000)
</script>

<script lang="ts">
  import { ago, moment } from '$/format'

  let { at }: { at: string | number | undefined } = $props()
</script>

<time datetime={at ? new Date(at).toISOString() : undefined} title={moment(at)}>{ago(at, Math.max(clock.now, clusterNow()))}</time>
