/** What keeps the panel from getting an answer. */
export default {
  silent: 'The node is not responding.',
  silentNext: 'Check the connection. The panel reconnects automatically.',
  lost: 'The node did not respond. The change may or may not have been applied.',
  lostNext: 'It is safe to retry: the change is applied only once.',
  status: (status: number, text: string) => `The node returned ${status} ${text}.`,
  allowed: (message: string, allowed: string) => `${message} (allowed: ${allowed})`,
  quota: (tenant: string, resource: string, allowed: string) => `Tenant ${tenant} has too little quota for ${resource}. It may use ${allowed}`,
  /** Fields whose names say nothing on their own, by kind. */
  fields: { 'vm.from': 'the copy to recover from' } as Record<string, string>,
  ended: 'The stream ended.',
}
