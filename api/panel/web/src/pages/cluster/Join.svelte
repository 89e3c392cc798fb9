<script lang="ts">
  import { act } from '$/act/act.svelte'
  import type { Objects } from '$/api/client'
  import { health } from '$/frame/health.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import ShownOnce from '$/parts/ShownOnce.svelte'
  import Time from '$/parts/Time.svelte'
  import { actorOf } from '$/parts/actor'
  import { can } from '$/session/can.svelte'
  import t from '$/texts/en/cluster'
  import nodeTexts from '$/texts/en/nodes'
  import plans from '$/texts/en/plans'
  import { joinCommand, tokenRequest } from '../nodes/node'

  const tokens = follow('join_token')
  const good = $derived(tokens.items.filter((token) => new Date(token.expires).getTime() > Date.now()))
  const create = $derived(can('create', 'join_token'))
  let shown = $state('')

  /** address is where a new node finds this cluster: at the node that leads, or else at one that is well. */
  function address(): string {
    const members = health.status?.members ?? []
    return (members.find((member) => member.leader) ?? members.find((member) => member.healthy))?.address ?? location.host
  }

  function make(): void {
    act({
      title: t.token,
      about: t.tokenAbout,
      verb: t.token,
      done: t.tokenMade,
      effect: plans.invitation,
      choices: [
        { name: 'ttl', label: nodeTexts.add.ttl, hint: nodeTexts.add.ttlHint, value: '15', options: nodeTexts.add.ttls },
        { name: 'witness', label: t.tokenWitness, hint: t.tokenWitnessHint },
      ],
      steps: [{ name: t.token, change: (chosen) => tokenRequest(chosen.witness === true, String(chosen.ttl)) }],
      command: (_, chosen) => ['node', 'token', '--ttl', `${chosen.ttl}m`, ...(chosen.witness ? ['--witness'] : [])],
      then: ([answer], chosen) => {
        shown = joinCommand((answer as Objects['ShownSecret']).token ?? '', address(), chosen.witness === true)
      },
    })
  }

  function withdraw({ name }: Objects['JoinToken']): void {
    act({
      title: t.withdrawTitle,
      verb: t.withdraw,
      done: t.withdrawn,
      steps: [{ name, change: { method: 'DELETE', path: `/v1/join_tokens/${name}` } }],
    })
  }
</script>

<Card title={t.token}>
  <p>{t.tokenAbout}</p>
  <p class="go"><Button look="primary" icon="plus" reason={create.allowed ? undefined : create.reason} onclick={make}>{t.token}</Button></p>
</Card>
<Card title={t.tokens}>
  <ul>
    {#each good as token (token.name)}
      <li><code>{token.name}</code><span class="soft">{actorOf(token.by)}, {t.tokenEnds} <Time at={token.expires} /></span><Button look="quiet" icon="delete" onclick={() => withdraw(token)}>{t.withdraw}</Button></li>
    {:else}
      <li class="soft">{t.tokensNone}</li>
    {/each}
  </ul>
</Card>

{#if shown}<ShownOnce title={t.tokenShown} about={t.tokenShownAbout} text={shown} close={() => (shown = '')} />{/if}

<style>
  .go {
    margin-top: var(--space-4);
  }
  li {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--space-1) var(--space-4);
  }
</style>
