<script lang="ts" module>
  import type { Schema } from './schema'

  const cache = new Map<string, Schema>()
</script>

<script lang="ts">
  import type { Snippet } from 'svelte'
  import { api, data, problemOf } from '$/api/client'
  import Missing from '$/parts/Missing.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'

  // Renders its children once the description of a kind has arrived.
  let { kind, children }: { kind: string; children: Snippet<[Schema]> } = $props()

  async function read(): Promise<Schema> {
    const schema = await data(api.GET('/v1/kinds/{kind}', { params: { path: { kind } } }))
    cache.set(schema.kind, schema)
    return schema
  }

  let request = $derived(cache.get(kind) ?? read())
</script>

{#await request}
  <Missing loaded={false} />
{:then schema}
  {#key schema}{@render children(schema)}{/key}
{:catch cause}
  <ProblemView problem={problemOf(cause)} retry={() => (request = read())} />
{/await}
