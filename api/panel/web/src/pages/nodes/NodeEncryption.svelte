<script lang="ts">
  import type { Objects } from '$/api/client'
  import { encryptionText } from '$/pages/storage/encryption'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import t from '$/texts/en/encryption'

  let { node }: { node: Objects['Node'] } = $props()

  const own = $derived(node.encryption)
  const pools = $derived((node.pools ?? []).filter((pool) => pool.encryption))
</script>

<Card title={t.title}>
  <Facts
    facts={[
      { name: t.dataDirectory, value: encryptionText(own?.data_directory) },
      { name: t.libvirt, value: encryptionText(own?.libvirt) },
      { name: t.swap, value: encryptionText(own?.swap) },
      ...pools.map((pool) => ({ name: t.pool(pool.pool), value: encryptionText(pool.encryption) })),
      { name: t.passphrase, value: own?.passphrase?.join(', '), hidden: !own?.passphrase?.length },
    ]}
  />
</Card>
