import { isDeepStrictEqual } from 'node:util'
import { type ControlStore, jsonValue, parseJsonValue } from '../../base/store/control-store.ts'
import { type TransactionStep, transactSteps } from '../../base/store/transact-steps.ts'

/** Stores the result of `convert` for each JSON entry under `prefix`. An entry that `convert` leaves as it is causes no write. */
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- only the migration knows the earlier form
export async function rewriteJson<Before>(
  store: ControlStore,
  prefix: string,
  convert: (stored: Before, key: string) => unknown,
): Promise<void> {
  const steps: TransactionStep[] = []
  for (const { key, value } of await store.range(prefix)) {
    const converted = jsonValue(convert(parseJsonValue(value) as Before, key))
    if (!isDeepStrictEqual(parseJsonValue(converted), parseJsonValue(value)))
      steps.push({ operations: [{ type: 'put', key, value: converted }] })
  }
  await transactSteps(store, steps)
}
