<script lang="ts">
  import type { Component } from 'svelte'
  import { type Problem, problemOf } from '$/api/client'
  import Button from '$/parts/Button.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import { focusPage } from '$/parts/modal'
  import { find } from '$/pages/registry'
  import { route } from '$/route.svelte'
  import t from '$/texts/en/panel'

  const found = $derived(find(route.path))
  const load = $derived(found?.page.load)

  // The page before stays until the next one is there.
  let shown = $state.raw<{ load: unknown; component: Component<any> } | undefined>()
  let problem = $state.raw<Problem | undefined>()

  $effect(() => {
    const wanted = load
    problem = undefined
    wanted?.().then(
      (module) => {
        if (wanted !== load) return
        if (document.activeElement?.id === 'page') (document.activeElement as HTMLElement).blur() // or autofocus would not apply
        if (shown) focusPage()
        shown = { load: wanted, component: module.default }
      },
      (cause) => (problem = problemOf(cause)),
    )
  })

  let last: Record<string, string> = {} // of the page that is shown, with the tab that it is at
  const names = $derived(shown && found && shown.load === load ? (last = found.names) : last)
  // Another object is another page, and another tab of it is the same one.
  const identity = $derived(Object.entries(names).filter(([name]) => name !== 'tab').join())
</script>

{#if problem}
  <Page title={t.name}><ProblemView {problem} retry={() => location.reload()} /></Page>
{:else if !found}
  <Page title={t.notFound}>
    <p class="soft">{t.notFoundHint}</p>
    <p><Button href="/">{t.home}</Button></p>
  </Page>
{:else if shown}
  {const Current = $derived(shown.component)}
  {#key shown.component}{#key identity}<Current {...names} />{/key}{/key}
{/if}
