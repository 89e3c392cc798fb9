<script lang="ts">
  import { bytes } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Card from '$/parts/Card.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows, { type Cell } from '$/parts/Rows.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/copies'
  import storage from '$/texts/en/storage'
  import { storageTabs } from '../storage/tabs'
  import { type Copy, hrefOf, placeOf, settleUnknown, stateOf, timeOf, titleOf } from './copies'
  import { followCopies } from './follow.svelte'

  const pools = follow('pool')
  const volumes = follow('volume')
  const list = followCopies(() => `/v1/unowned_data?tenant=${settings.tenant || '*'}`)

  function actsOf(copy: Copy): Cell['acts'] {
    if (copy.kind !== 'unknown') return []
    return [
      { icon: 'plus', label: t.adoptTitle(titleOf(copy)), run: () => settleUnknown(copy, 'adopt') },
      { icon: 'delete', label: t.discardTitle(titleOf(copy)), run: () => settleUnknown(copy, 'discard') },
    ]
  }
</script>

<Page title={storage.title} base="/storage" tabs={storageTabs(pools.items.length, volumes.items.length)}>
  {#if list.problem}<ProblemView problem={list.problem} />{/if}
  {#if list.now}
    <Card title={t.unowned}>
      <p class="soft">{t.unownedAbout} {list.now.truncated ? t.truncated : ''}</p>
      <Rows
        heads={[t.copy, t.state, t.vm, t.origin, t.time, t.size, t.location, '']}
        empty={t.noUnowned}
        rows={(list.now.items ?? []).map((copy) => [
          { text: titleOf(copy), href: hrefOf(copy) },
          stateOf(copy),
          ...[copy.vm, copy.origin, timeOf(copy), bytes(copy.size_bytes), placeOf(copy)].map((text) => ({ text })),
          { acts: actsOf(copy) },
        ])}
      />
    </Card>
  {/if}
</Page>
