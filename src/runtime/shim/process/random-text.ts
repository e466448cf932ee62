import { closeSync, openSync, readSync } from 'node:fs'

/** Returns 128 random bits as text. It does without `node:crypto`, which would add to the memory of every shim. */
export function randomText(): string {
  const bytes = Buffer.alloc(16)
  const source = openSync('/dev/urandom', 'r')
  readSync(source, bytes)
  closeSync(source)
  return bytes.toString('hex')
}
