<script lang="ts">
  import { live } from '$/live/store.svelte'
  import Time from '$/parts/Time.svelte'
  import { route } from '$/route.svelte'
  import { go, serves } from '$/session/passage'
  import t from '$/texts/en/panel'
  import { health } from './health.svelte'
  import { unreachable } from './unreachable.svelte'

  const askedMax = 8 // nodes that the browser tries
  const linksMax = 2

  // The browser asks the other nodes itself: they may have a quorum without this one.
  let serving = $state.raw<{ name: string; address: string }[]>([])
  $effect(() => {
    const others = (health.status?.members ?? []).filter(({ address }) => address && address !== location.host).slice(0, askedMax)
    const ready = Promise.all(others.map(({ address }) => serves(`https://${address}`)))
    void ready.then((answers) => (serving = others.filter((_, i) => answers[i])))
  })
  const outage = $derived(unreachable.outage)
</script>

<p>
  {t.linkHints[live.link]}
  {#if outage?.state_time}<span>{t.lastKnown} <Time at={outage.state_time} /></span>{/if}
  {#if outage?.lost && route.path !== '/'}<a href="/">{t.wayOut}</a>{/if}
  {#each serving.slice(0, linksMax) as { name, address } (address)}
    <a href="https://{address}{location.pathname}" onclick={(event) => go(`https://${address}`) && event.preventDefault()}>
      {t.elsewhere} {name}
    </a>
  {/each}
</p>

<style>
  p {
    margin: var(--space-4) var(--space-6) 0;
    padding: var(--space-3) var(--space-4);
    border-radius: var(--radius);
    background: var(--warn-soft);
  }
  span {
    margin-right: var(--space-3);
  }
  a {
    display: inline-block;
    margin-right: var(--space-3);
    line-height: 24px; /* as high as a finger needs */
    text-decoration: underline;
  }
  @media (max-width: 720px) {
    p {
      margin: var(--space-4) var(--space-4) 0;
    }
  }
</style>
