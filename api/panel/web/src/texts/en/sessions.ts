import areas from './areas'

export default {
  title: areas.sessions.title,
  user: 'User',
  from: 'Address',
  agent: 'Client',
  since: 'Signed in',
  expires: 'Expires',
  factor: 'MFA',
  shown: 'Verified',
  first: 'Password change required',
  own: 'Current',
  end: 'End',
  endTitle: (n: number) => (n === 1 ? 'End session' : `End ${n} sessions`),
  endHint: 'The user is signed out of the session within a second.',
  ended: 'Session ended.',
  none: 'No active sessions. API keys do not use sessions.',
}
