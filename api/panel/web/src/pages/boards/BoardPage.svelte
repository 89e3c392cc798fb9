<script lang="ts">
  import EditButton from '$/form/EditButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Ref from '$/pages/Ref.svelte'
  import ConfirmOff from '$/pages/nodes/ConfirmOff.svelte'
  import TaskLines from '$/pages/tasks/TaskLines.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import Icon from '$/parts/Icon.svelte'
  import Menu from '$/parts/Menu.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import State from '$/parts/State.svelte'
  import Time from '$/parts/Time.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/boards'
  import nodeTexts from '$/texts/en/nodes'
  import taskTexts from '$/texts/en/tasks'
  import { type Switch, answerOf, credentialOf, power, remove, rights } from './board'

  let { name, tab = '' }: { name: string; tab?: string } = $props()

  const boards = follow('board')
  const nodes = follow('node')
  const tasks = follow('task', 'verb=node.power')
  const board = $derived(boards.get(name))
  const node = $derived(nodes.get(name))
  const said = $derived(node?.board)
  const asked = $derived(tasks.items.filter((task) => task.verb === 'node.power' && task.object === name).sort((a, b) => (b.created ?? 0) - (a.created ?? 0)).slice(0, 8))
  const may = (action: Switch): string | undefined => refusal(rights[action], 'node', '', name)
  const other = $derived<Switch>(said?.power === 'off' ? 'on' : 'off')
  let asking = $state(false)
</script>

{#snippet ofNode()}<Ref kind="node" key={name} />{/snippet}
{#snippet answer()}<State {...answerOf(said)} />{/snippet}
{#snippet when()}<Time at={said?.at} />{/snippet}
{#snippet by()}<Ref kind="node" key={said?.node ?? ''} />{/snippet}
{#snippet secret()}<Ref kind="secret" key={board ? credentialOf(board) : ''} />{/snippet}

<ObjectPage kind="board" {name} {tab} above={{ title: t.title, href: '/boards' }} object={board} list={boards}>
  {#snippet state()}{@render answer()}{/snippet}
  {#snippet about(board)}{board.description ?? ''}{/snippet}
  {#snippet actions(board)}
    <Button icon="restart" reason={may('status')} onclick={() => power(name, 'status')}>{t.power.status.verb}</Button>
    <Button icon="power" reason={may(other)} onclick={() => power(name, other)}>{t.power[other].verb}</Button>
    {#if node && node.lease !== 'live'}<Button icon="warn" look="danger" reason={may('off')} onclick={() => (asking = true)}>{nodeTexts.off.start}</Button>{/if}
    <EditButton kind="board" object={board} />
    <Menu label={nodeTexts.more} icon="more" look="plain" end>
      {#snippet children(shut)}
        {@render item('restart', t.power.reset.verb, may('reset'), shut, () => power(name, 'reset'))}
        {@render item('delete', t.delete, refusal('delete', 'board', '', name), shut, () => remove(board))}
      {/snippet}
    </Menu>
  {/snippet}
  {#snippet children(board)}
    {#if said?.reason || said?.warning}<Card title={nodeTexts.problems}><p>{said.reason || said.warning}</p></Card>{/if}
    <div class="sides">
      <Card>
        <Facts
          facts={[
            { name: t.node, show: ofNode },
            { name: t.answer, show: answer },
            { name: t.asked, show: when, hidden: !said?.at },
            { name: t.by, show: by, hidden: !said?.node },
            { name: t.usedBy, value: board.manual ? t.people : t.failover },
            { name: t.driver, value: t.drivers[board.driver] ?? board.driver },
            { name: t.address, value: board.address },
            { name: t.user, value: board.user },
            { name: t.secret, show: secret },
            { name: t.trust, value: board.fingerprint ? t.trusts.fingerprint : board.ca ? t.trusts.ca : t.trusts.nodes, hidden: board.driver !== 'redfish' },
            { name: t.fingerprint, value: board.fingerprint, hidden: !board.fingerprint },
            { name: t.system, value: board.system, hidden: !board.system },
            { name: t.uuid, value: board.uuid, hidden: !board.uuid },
          ]}
        />
      </Card>
      <Card title={taskTexts.title}><TaskLines tasks={asked} object={false} empty={t.state.never} /></Card>
    </div>
  {/snippet}
</ObjectPage>
{#if asking && node}<ConfirmOff {node} close={() => (asking = false)} />{/if}

{#snippet item(icon: 'restart' | 'delete', text: string, refused: string | undefined, shut: () => void, run: () => void)}
  <button
    class="item danger"
    aria-disabled={refused ? 'true' : undefined}
    title={refused}
    onclick={() => {
      if (refused) return
      shut()
      run()
    }}><Icon name={icon} />{text}</button
  >
{/snippet}

<style>
  .sides {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 400px), 1fr));
    align-items: start;
    gap: var(--space-4);
  }
</style>
