<script lang="ts">
  import Findings from '$/health/Findings.svelte'
  import { fromCondition } from '$/health/finding'
  import type { Condition } from './condition'

  // The conditions of the object that a page is about.
  let { conditions }: { conditions: readonly Condition[] } = $props()
</script>

<Findings findings={conditions.map(fromCondition)} own />
