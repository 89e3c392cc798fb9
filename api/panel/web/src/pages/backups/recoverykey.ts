import t from '../../texts/en/backupflows'

/** RecoveryKey is an X25519 key in the format of age (https://age-encryption.org/v1). */
export interface RecoveryKey {
  secret: string
  publicKey: string
}

const alphabet = 'qpzry9x8gf2tvdw0s3jn54khce6mua7l'
const generator = [0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3]

function polymod(values: number[]): number {
  let sum = 1
  for (const value of values) {
    const top = sum >>> 25
    sum = ((sum & 0x1ffffff) << 5) ^ value
    for (const [bit, term] of generator.entries()) {
      if ((top >>> bit) & 1) sum ^= term
    }
  }
  return sum
}

/** bech32 encodes bytes as BIP 173 specifies. */
export function bech32(prefix: string, bytes: Uint8Array): string {
  const bits = Array.from(bytes, (byte) => byte.toString(2).padStart(8, '0')).join('')
  const words = (bits.match(/.{1,5}/g) ?? []).map((word) => parseInt(word.padEnd(5, '0'), 2))
  const codes = Array.from(prefix, (char) => char.charCodeAt(0))
  const sum = polymod([...codes.map((code) => code >>> 5), 0, ...codes.map((code) => code & 31), ...words, 0, 0, 0, 0, 0, 0]) ^ 1
  const checksum = [25, 20, 15, 10, 5, 0].map((shift) => (sum >>> shift) & 31)
  return `${prefix}1${[...words, ...checksum].map((word) => alphabet[word]).join('')}`
}

function decodeBase64URL(text: string): Uint8Array {
  return Uint8Array.from(atob(text.replaceAll('-', '+').replaceAll('_', '/')), (char) => char.charCodeAt(0))
}

/** newRecoveryKey runs in the browser, because the cluster must never see the secret. It throws if the browser lacks X25519. */
export async function newRecoveryKey(): Promise<RecoveryKey> {
  const pair = (await crypto.subtle.generateKey('X25519', true, ['deriveBits'])) as CryptoKeyPair
  const { d, x } = await crypto.subtle.exportKey('jwk', pair.privateKey)
  if (!d || !x) throw new Error(t.key.unsupported)
  return { secret: bech32('age-secret-key-', decodeBase64URL(d)).toUpperCase(), publicKey: bech32('age', decodeBase64URL(x)) }
}

export const keyFileOf = ({ secret, publicKey }: RecoveryKey): string => `# ${t.key.fileHead}\n# public key: ${publicKey}\n${secret}\n`
