/** What the pages about users, keys and sessions have in common. */
export default {
  inTenants: (names: string) => `in ${names}`,
  everywhere: 'all tenants',
  from: (networks: string) => `from ${networks}`,
  tenants: 'Limit to tenants',
  tenantsHint: 'Select none to allow all tenants and cluster-wide objects, such as nodes.',
  addresses: 'Allowed networks',
  addressesHint: 'E.g. 10.0.0.0/8, 192.0.2.7/32. Leave empty to allow any address.',
  ended: 'Expired',
  endsSoon: 'Expires soon',
  never: 'never',
}
