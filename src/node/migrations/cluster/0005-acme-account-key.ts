import { type ControlStore, getJson, jsonValue, put } from '../../../base/store/control-store.ts'
import type { Migration } from '../migrations.ts'

/** Early releases stored a single ACME account key. It belongs to the configured directory, unless a later release has assigned it already. */
export function acmeAccountKey(store: ControlStore, directory: string | undefined): Migration {
  async function apply(): Promise<void> {
    const key = await getJson<string>(store, 'gateway/acme-account')
    if (key === undefined || directory === undefined || (await store.get('gateway/acme-accounts'))) return
    await put(store, 'gateway/acme-accounts', jsonValue({ [directory]: key }))
  }

  return { number: 5, title: 'Store the ACME account key under its directory', apply }
}
