import { type ControlStore, put } from '../../base/store/control-store.ts'
import { systemRandom as random } from '../../platform/index.ts'

const KEY_BYTES = 32

/** Returns the random key in a vault entry, and creates it at its first use. */
export async function storedKey(store: ControlStore, entry: string): Promise<Uint8Array> {
  const stored = await store.get(entry)
  if (stored) return stored.value

  const key = random.bytes(KEY_BYTES)
  await put(store, entry, key)
  return key
}
