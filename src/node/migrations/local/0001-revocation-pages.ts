import { type ControlStore, getJson, jsonValue } from '../../../base/store/control-store.ts'
import { type TransactionStep, transactSteps } from '../../../base/store/transact-steps.ts'
import type { Migration } from '../migrations.ts'

/** Release 3.0 stored the revoked serials in one list. They are now grouped under this key by their first two digits. */
const LIST = 'certs/revoked'

export function revocationPages(store: ControlStore): Migration {
  async function apply(): Promise<void> {
    const serials = await getJson<string[]>(store, LIST)
    if (!serials) return

    const steps: TransactionStep[] = []
    for (const [page, added] of Map.groupBy(serials, (serial) => serial.slice(0, 2))) {
      const key = `${LIST}/${page}`
      const merged = new Set([...((await getJson<string[]>(store, key)) ?? []), ...added])
      steps.push({ operations: [{ type: 'put', key, value: jsonValue([...merged]) }] })
    }
    await transactSteps(store, [...steps, { operations: [{ type: 'delete', key: LIST }] }])
  }

  return { number: 1, title: 'Split the list of revoked certificates into pages', apply }
}
