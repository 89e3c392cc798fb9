import { act } from '../../act/act.svelte'
import type { Objects } from '../../api/client'
import type { MenuItem } from '../../frame/contextmenu.svelte'
import { route } from '../../route.svelte'
import { refusal } from '../../session/can.svelte'
import areas from '../../texts/en/areas'
import boards from '../../texts/en/boards'
import t from '../../texts/en/nodes'
import upgrade from '../../texts/en/upgrade'
import { power } from '../boards/board'
import { close, drain, failOver, isUnmanaged, open, remove } from './node'
import { reboot, updateRefusal } from './scoped'

type Node = Objects['Node']

const needs = (verb: string, node: Node) => () => refusal(verb, 'node', '', node.name)

function testFence({ name }: Node): void {
  act({
    title: `${t.fenceTest.title}: ${name}`,
    about: t.fenceTest.about,
    verb: t.fenceTest.verb,
    done: t.fenceTest.done,
    danger: true,
    confirm: name,
    steps: [{ name, change: { method: 'POST', path: `/v1/nodes/${name}/fence-test` } }],
    command: () => ['selftest', '--fence', name],
  })
}

function powerItem(node: Node): MenuItem {
  const action = node.board?.power === 'off' ? 'on' : 'off'
  const refusal = needs(action === 'on' ? 'start' : 'stop', node)
  return { title: boards.power[action].verb, icon: 'power', danger: action === 'off', refusal, run: () => power(node.name, action) }
}

function confirmOffItem(node: Node): MenuItem {
  const run = () => route.go(`/nodes/${node.name}?confirm=off`)
  return { title: t.off.start, icon: 'warn', danger: true, refusal: needs('stop', node), run }
}

function failOverItem(node: Node): MenuItem {
  return { title: t.failOver.start, icon: 'warn', danger: true, refusal: needs('stop', node), run: () => failOver(node) }
}

/** rareActions usually have no button of their own on the node's page. */
export function rareActions(node: Node): MenuItem[] {
  return [
    { title: t.fenceTest.title, icon: 'clock', refusal: needs('drain', node), run: () => testFence(node) },
    ...(node.board?.at ? [powerItem(node)] : []),
    ...(isUnmanaged(node) ? [failOverItem(node)] : []),
    ...(node.lease === 'live' ? [] : [confirmOffItem(node)]),
    { title: t.remove, icon: 'delete', danger: true, refusal: needs('delete', node), run: () => remove(node) },
  ]
}

export function nodeMenu(node: Node): MenuItem[] {
  const visit = (tab: string) => () => route.go(`/nodes/${node.name}/${tab}`)
  const mayDrain = node.lease === 'live' ? needs('drain', node) : () => t.states.fenced
  return [
    { title: t.tabs.guests, icon: 'vm', run: visit('guests') },
    { title: t.drain, icon: 'move', refusal: mayDrain, run: () => drain(node) },
    node.unschedulable
      ? { title: t.open, icon: 'play', refusal: needs('update', node), run: () => open(node) }
      : { title: t.close, icon: 'stop', refusal: needs('update', node), run: () => close(node) },
    { title: upgrade.reboot, icon: 'restart', refusal: () => updateRefusal(node.name), run: () => reboot(node) },
    { title: areas.nodes.updates, icon: 'restart', run: visit('updates') },
    { title: t.log.tab, icon: 'audit', run: visit('log') },
    ...rareActions(node),
  ]
}
