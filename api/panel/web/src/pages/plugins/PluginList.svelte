<script lang="ts">
  import { type Step, act } from '$/act/act.svelte'
  import type { Objects } from '$/api/client'
  import CreateButton from '$/form/CreateButton.svelte'
  import ObjectButtons from '$/form/ObjectButtons.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows, { type Cell } from '$/parts/Rows.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/plugins'

  type Plugin = Objects['Plugin']

  const [plugins, states, nodes] = [follow('plugin'), follow('plugin_state'), follow('node')]
  const reason = $derived(refusal('update', 'plugin'))

  function perform(verb: keyof typeof t.verbs, plugin: Plugin, node?: string): void {
    const [name, path] = [plugin.name, `/v1/plugins/${plugin.name}`]
    let step: Step = { name, change: { method: 'POST', path: `${path}/${verb}`, body: node ? { node } : undefined } }
    if (verb === 'enable' || verb === 'disable') {
      step = { name, change: { method: 'PUT', path, ifMatch: `"${plugin.modified}"`, body: { ...plugin, enabled: verb === 'enable' } } }
    }
    act({
      title: `${t.verbs[verb]}: ${name}`,
      about: verb === 'reload' || verb === 'disable' ? t.kills : undefined,
      verb: t.verbs[verb],
      done: `${name}: ${t.done[verb]}`,
      steps: [step],
      command: () => ['plugin', verb, name, ...(node ? ['--node', node] : [])],
    })
  }

  const runsOn = (plugin: Plugin, node: Objects['Node']) =>
    plugin.enabled && !node.witness && Object.entries(plugin.nodes ?? {}).every(([key, value]) => (node.labels?.[key] ?? '') === value)

  function row(plugin: Plugin, node: Objects['Node']): Cell[] {
    const [last, live] = [states.get(`${plugin.name}.${node.name}`), node.lease === 'live']
    const report = live && last?.revision === plugin.modified ? last : undefined
    const state = t.states[report?.state ?? (live ? 'pending' : 'unknown')]
    return [
      ...[node.name, state, report?.version, report?.provides?.join(', '), report?.crashes, report?.reason].map((text) => ({ text })),
      { acts: [{ icon: 'play', label: t.verbs.test, reason, run: () => perform('test', plugin, node.name) }] },
    ]
  }
</script>

<Page title={t.title}>
  {#snippet actions()}<CreateButton kind="plugin" />{/snippet}
  {#snippet about()}{t.about}{/snippet}
  {#if plugins.problem}
    <ProblemView problem={plugins.problem} retry={() => plugins.read()} />
  {:else if plugins.loaded && nodes.loaded}
    {#each plugins.items as plugin (plugin.name)}
      {const rows = $derived(nodes.items.filter((node) => runsOn(plugin, node)).map((node) => row(plugin, node)))}
      {const toggle = $derived(plugin.enabled ? 'disable' : 'enable')}
      <Card title={plugin.name}>
        {#snippet more()}
          <span>
            {#if plugin.enabled}<Button {reason} onclick={() => perform('reload', plugin)}>{t.verbs.reload}</Button>{/if}
            <Button {reason} onclick={() => perform(toggle, plugin)}>{t.verbs[toggle]}</Button>
            <ObjectButtons kind="plugin" object={plugin} />
          </span>
        {/snippet}
        <Rows heads={t.heads} {rows} empty={plugin.enabled ? t.noNodes : t.disabled} />
      </Card>
    {:else}
      <Card><p>{t.none}</p></Card>
    {/each}
  {/if}
</Page>
