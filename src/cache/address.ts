import { createHash } from 'node:crypto'

/** Prefix of every storage key. */
export const ADDRESS_PREFIX = 'p2p:cache:'

const NAMESPACE_CHARACTERS_MAX = 128
const KEY_CHARACTERS_MAX = 512

/**
 * Returns an entry's storage key, which the code calls its address: `p2p:cache:<namespace>:<key>`. Both parts are percent-encoded (RFC 3986). A
 * namespace longer than 128 characters, or a key longer than 512, is replaced by `#` followed by its SHA-256. That form cannot collide with a
 * percent-encoded string.
 */
export function addressOf(namespace: string, key: string): string {
  return namespacePrefix(namespace) + encode(key, KEY_CHARACTERS_MAX)
}

/** Returns the prefix that all storage keys of a namespace share. It is unique to the namespace and contains no glob characters. */
export function namespacePrefix(namespace: string): string {
  return `${ADDRESS_PREFIX}${encode(namespace, NAMESPACE_CHARACTERS_MAX)}:`
}

function encode(text: string, charactersMax: number): string {
  if (text.length <= charactersMax && text.isWellFormed()) {
    const encoded = encodeURIComponent(text).replaceAll('*', '%2A')
    if (encoded.length <= charactersMax) return encoded
  }
  return `#${createHash('sha256').update(text, 'utf16le').digest('base64url')}`
}
