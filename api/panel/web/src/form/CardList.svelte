<script lang="ts" generics="K extends Kind">
  import { type Snippet, untrack } from 'svelte'
  import { act } from '$/act/act.svelte'
  import type { Kinds } from '$/api/kinds'
  import { follow, pathOf } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import { refusal } from '$/session/can.svelte'
  import CreateButton from './CreateButton.svelte'
  import EditButton from './EditButton.svelte'
  import type { Kind } from './href'
  import type { Stored } from './schema'

  type Texts = Record<'title' | 'about' | 'none' | 'delete' | 'deleteAbout', string> &
    Record<'deleteTitle' | 'deleted', (name: string) => string> & { create?: string }

  interface Props {
    kind: K
    noun: string // of its commands
    texts: Texts
    preset?: object // of a new object
    undoable?: boolean // a deletion can be undone
    test?: { label: string; run: (name: string) => void }
    children: Snippet<[Kinds[K]]>
  }
  // The page of a cluster-wide kind that has few objects: one card for each.
  let { kind, noun, texts: t, preset, undoable = true, test, children }: Props = $props()

  const list = follow(untrack(() => kind))

  function remove({ name, modified }: Stored): void {
    const change = { method: 'DELETE', path: `${pathOf(kind)}/${name}`, ifMatch: `"${modified}"` } as const
    act({
      title: t.deleteTitle(name),
      about: t.deleteAbout,
      verb: t.delete,
      done: t.deleted(name),
      danger: true,
      steps: [{ name, change, undo: undoable ? { kind, name } : undefined }],
      command: () => [noun, 'delete', name],
    })
  }
</script>

<Page title={t.title}>
  {#snippet about()}{t.about}{/snippet}
  {#snippet actions()}<CreateButton {kind} label={t.create} {preset} />{/snippet}
  {#if list.problem}<ProblemView problem={list.problem} retry={() => list.read()} />{/if}
  {#each list.items as object (object.name)}
    <Card title={object.name}>
      {#snippet more()}
        <div>
          {#if test}<Button reason={refusal('update', kind)} onclick={() => test.run(object.name)}>{test.label}</Button>{/if}
          <EditButton {kind} {object} />
          <Button icon="delete" reason={refusal('delete', kind)} onclick={() => remove(object)}>{t.delete}</Button>
        </div>
      {/snippet}
      {@render children(object)}
    </Card>
  {:else}
    {#if list.loaded && !list.problem}<Card><p class="soft">{t.none}</p></Card>{/if}
  {/each}
</Page>
