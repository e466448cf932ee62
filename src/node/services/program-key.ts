import { type ControlStore, put } from '../../base/store/control-store.ts'
import { systemRandom as random } from '../../platform/index.ts'

const PROGRAM_KEY = 'services/program-key'
const KEY_BYTES = 32

/** Returns the key from which this node derives the secrets in `{url:SERVICE}`. Creates it at the first start. */
export async function programKeyOf(store: ControlStore): Promise<Uint8Array> {
  const stored = await store.get(PROGRAM_KEY)
  if (stored) return stored.value

  const key = random.bytes(KEY_BYTES)
  await put(store, PROGRAM_KEY, key)
  return key
}
