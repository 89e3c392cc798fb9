export default {
  title: 'Health',
  states: { ok: 'OK', failing: 'Failing', unknown: 'Unknown' } as Record<string, string>,
  notSetUp: 'Not set up',
  fine: 'Nothing is at risk.',
  checking: 'Checking...',
  evidence: 'Evidence:',
  more: (n: number) => `Show more (${n})`,
}
