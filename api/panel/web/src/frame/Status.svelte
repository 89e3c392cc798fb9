<script lang="ts">
  import { useAttention } from '$/health/attention.svelte'
  import { levels } from '$/health/finding'
  import { verdictOf } from '$/health/verdict'
  import { live } from '$/live/store.svelte'
  import Icon from '$/parts/Icon.svelte'
  import State from '$/parts/State.svelte'
  import healthTexts from '$/texts/en/health'
  import t from '$/texts/en/panel'
  import { health } from './health.svelte'

  const attention = useAttention()
  const verdict = $derived(verdictOf(attention.findings, health.status?.healthy ?? true, attention.setUp))
</script>

<div class="status" role="status">
  {#if live.link !== 'live' && live.link !== 'connecting'}
    <State tone={live.link === 'reconnecting' ? 'busy' : 'bad'} text={t.links[live.link]} title={t.linkHints[live.link]} long />
  {:else if attention.loaded}
    <a href="/" data-tone={levels[verdict.level].tone} title={verdict.text}>
      <Icon name={levels[verdict.level].icon} />
      <span class="long">{verdict.text}</span>
      {#if verdict.more}<small>{verdict.more}</small>{/if}
      <span class="short">{verdict.short}</span>
    </a>
  {:else if attention.problem?.code === 'forbidden'}
    <State tone="idle" text={t.links.live} title={t.linkHints.live} />
  {:else}
    <State tone="idle" text={attention.problem ? healthTexts.unknown : healthTexts.checking} title={attention.problem?.message} />
  {/if}
</div>

<style>
  .status {
    min-width: 0;
  }
  a {
    display: flex;
    align-items: center;
    gap: 6px;
    height: 28px;
    padding: 0 var(--space-3) 0 var(--space-2);
    border-radius: 14px;
    background: var(--tone-soft);
    color: var(--tone);
    font-weight: 500;
    white-space: nowrap;
  }
  span {
    text-overflow: ellipsis;
    overflow: hidden;
  }
  .short {
    display: none;
  }
  @media (max-width: 720px) {
    .long,
    small {
      display: none;
    }
    .short {
      display: block;
    }
  }
</style>
