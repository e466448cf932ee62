import { type ControlStore, getJson, jsonValue, put } from '../../base/store/control-store.ts'
import { generateAccountKey } from '../../pki/coordinator/index.ts'

/** Account keys by directory URL. */
const ACCOUNT_KEYS = 'gateway/acme-accounts'

type AccountKeys = Record<string, string>

/** Returns the PEM account key for an ACME directory. Each directory has its own key, created on first use. */
export async function loadAccountKey(store: ControlStore, directory: string): Promise<string> {
  const keys = await getJson<AccountKeys>(store, ACCOUNT_KEYS)
  const known = keys?.[directory]
  if (known !== undefined) return known
  const key = await generateAccountKey()
  await put(store, ACCOUNT_KEYS, jsonValue({ ...keys, [directory]: key }))
  return key
}

/** Makes the next {@link loadAccountKey} for the directory create a new key. */
export async function deleteAccountKey(store: ControlStore, directory: string): Promise<void> {
  const { [directory]: deleted, ...others } = (await getJson<AccountKeys>(store, ACCOUNT_KEYS)) ?? {}
  if (deleted !== undefined) await put(store, ACCOUNT_KEYS, jsonValue(others))
}
