export default {
  warning: 'Warning',
  bucketRetention: 'Default retention of the bucket',
  recoveryKeys: 'Recovery keys',
  retiredKeys: 'Retired keys',
  rotate: 'Rotate keys',
  rotated: 'keys rotated',
  rotateAbout: 'Encrypts new data with a new generation of keys.',
  rewrite: 'Also re-encrypt all existing data',
  newKey: 'New public recovery key',
  newKeyHint: 'Optional, from age-keygen. It replaces all recovery keys, so save its private key outside the cluster first.',

  salvaged: 'Salvaged from a damaged backup',
  copied: 'Recovered from a copy',
  zeroed: 'Replaced by zeros',
  note: 'Note',
  range: (offset: number, length: number) => `Offset ${offset}, ${length} bytes`,
}
