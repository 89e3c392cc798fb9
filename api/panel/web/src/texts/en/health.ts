export default {
  title: 'Health',
  states: { ok: 'OK', failing: 'Failing', unknown: 'Unknown' },
  notSetUp: 'Not set up',
  fine: 'Nothing is at risk.',
  checking: 'Checking...',
  evidence: 'Evidence:',
  more: (n: number) => `Show more (${n})`,
}
