<script lang="ts">
  import type { Objects } from '$/api/client'
  import { polled } from '$/live/polled.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Copy from '$/parts/Copy.svelte'
  import Missing from '$/parts/Missing.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/dns'
  import { type Zone, confirmDS, rotateKey, zonePath } from './zone'

  let { zone, serial }: { zone: Zone; serial?: number } = $props()

  const answer = polled<Objects['DNSSECStatus']>(() => `${zonePath(zone, 'dnssec')}?tenant=${zone.tenant}`, () => [serial, zone.modified])
  const status = $derived(answer.now)
  const reason = $derived(refusal('update', 'dns_zone', zone.tenant, zone.name))
</script>

{#snippet record(title: string, text: string)}
  <dt>{title}</dt>
  <dd><code>{text}</code><Copy {text} label={t.copy(title)} /></dd>
{/snippet}

<Card title={t.dnssec}>
  {#snippet more()}
    {#if status?.unconfirmed}
      <Button {reason} onclick={() => confirmDS(zone, status)}>{t.confirmDS}</Button>
    {:else if status?.phase === 'on'}
      <Button {reason} onclick={() => rotateKey(zone)}>{t.rotate}</Button>
    {/if}
  {/snippet}
  {#if status}
    <p>{status.advice}</p>
    {#each status.keys ?? [] as key (key.tag)}
      <dl>
        {@render record(t.ds(key.tag), key.ds)}
        {@render record(t.dnskey(key.tag), key.dnskey)}
      </dl>
    {/each}
  {:else}
    <Missing loaded={false} problem={answer.problem} />
  {/if}
</Card>

<style>
  dl {
    margin: 12px 0 0;
  }
  dt {
    font-weight: 600;
  }
  dd {
    display: flex;
    align-items: center;
    gap: 8px;
    margin: 0;
  }
  code {
    overflow-wrap: anywhere;
  }
</style>
