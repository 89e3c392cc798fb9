<script lang="ts">
  import CardList from '$/form/CardList.svelte'
  import Facts from '$/parts/Facts.svelte'
  import t from '$/texts/en/destinations'
</script>

<CardList kind="destination" noun="destination" texts={t}>
  {#snippet children(destination)}
    <Facts
      facts={[
        { name: t.address, value: destination.address },
        { name: t.ca, value: destination.ca ? t.ownCA : t.systemCAs },
        { name: t.http, value: destination.allow_http ? t.allowed : t.refused },
      ]}
    />
  {/snippet}
</CardList>
