<script lang="ts">
  import { live } from '$/live/store.svelte'
  import State from '$/parts/State.svelte'
  import { can } from '$/session/can.svelte'
  import t from '$/texts/en/panel'
  import { health } from './health.svelte'

  const status = $derived(health.status)
  const well = $derived(live.link === 'live')
  const tone = $derived(status?.healthy && !status.warnings?.length ? 'good' : status?.leader ? 'warn' : 'bad')
</script>

<div class="status" role="status">
  {#if well && status}
    <a class="long" href="/"><State {tone} text={status.warnings?.length ? t.withWarnings(status.summary, status.warnings.length) : status.summary} title={t.linkHints.live} /></a>
    <a class="short" href="/"><State {tone} text={t.short(!!status.healthy, status.warnings?.length ?? 0)} title={status.summary} /></a>
  {:else if well && !can('read', 'cluster').allowed}
    <State tone="good" text={t.links.live} title={t.linkHints.live} />
  {:else if well || live.link === 'connecting'}
    <State tone="idle" text={t.unknownHealth} />
  {:else}
    <State tone={live.link === 'reconnecting' ? 'busy' : 'bad'} text={t.links[live.link]} title={t.linkHints[live.link]} />
  {/if}
</div>

<style>
  .status {
    display: flex;
    gap: var(--space-3);
    min-width: 0;
  }
  .status > :global(*) {
    min-width: 0;
  }
  .status :global(.state) {
    display: block;
    overflow: hidden;
    text-overflow: ellipsis;
  }
  .status :global(.state i) {
    display: inline-block;
    margin-right: 7px;
  }
  a {
    color: var(--text);
    line-height: 24px; /* as high as a finger needs */
  }
  .short {
    display: none;
  }
  @media (max-width: 720px) {
    .long {
      display: none;
    }
    .short {
      display: block;
    }
    .status {
      min-width: 32px;
    }
  }
</style>
