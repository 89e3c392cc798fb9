<script lang="ts">
  import Editor, { type FormProps } from './Editor.svelte'
  import WithSchema from './WithSchema.svelte'

  // The form of any writable kind, with its plan and its buttons.
  let props: FormProps = $props()
</script>

<WithSchema kind={props.kind}>
  {#snippet children(schema)}<Editor {...props} {schema} />{/snippet}
</WithSchema>
