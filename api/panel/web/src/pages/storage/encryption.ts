import t from '$/texts/en/encryption'

/** encryptionText names a state of encryption at rest. A node that has reported none gives no evidence. */
export const encryptionText = (state = 'unknown'): string => t.states[state] ?? state
