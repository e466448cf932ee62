import { type ControlStore, getJson, jsonValue, parseJsonValue } from '../../base/store/control-store.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { type TransactionStep, transactSteps } from '../../base/store/transact-steps.ts'
import type { Clock } from '../../base/time.ts'
import type { RevocationSource } from '../../network/index.ts'
import { RECALLED_MAX } from '../../pki/index.ts'

/** Records are grouped into pages by the first digits of their serial, so that adding a record rewrites only one small page. */
const PAGES = 'certs/revoked-records/'
const PAGE_DIGITS = 3

/** Calls a method of a coordinator's `system` service. */
export type AskCoordinator = (
  method: string,
  params: object,
  coordinator: NodeId,
  signal: AbortSignal,
) => Promise<unknown>

/** Revocation records, each authenticated with an HMAC, keyed by serial. */
type Page = Record<string, string>

/**
 * Fetches revocations from the coordinators and stores the revocation records, each authenticated with an HMAC. If a coordinator has lost
 * revocations because it was restored from a backup, the stored records are sent back to that coordinator (docs/adr/0019-kept-revocations.md).
 */
export function createRevocationSource(needs: {
  store: ControlStore
  clock: Clock
  log: Logger
  ask: AskCoordinator
}): RevocationSource {
  const { store, clock, log, ask } = needs
  const writing = new SerialQueue()

  async function saveRecords(serials: readonly string[], records: readonly string[]): Promise<void> {
    const pages = Map.groupBy(serials.keys(), (index) => pageOf(serials[index] as string))
    // Batch the writes, because a node that joins an old cluster receives hundreds of records.
    const steps: TransactionStep[] = []
    for (const [key, indexes] of pages) {
      const page = (await getJson<Page>(store, key)) ?? {}
      const added = indexes.filter((index) => records[index] && !((serials[index] as string) in page))
      for (const index of added) page[serials[index] as string] = records[index] as string
      if (added.length > 0) steps.push({ operations: [{ type: 'put', key, value: jsonValue(page) }] })
    }
    await transactSteps(store, steps)
  }

  async function deleteRecords(serials: readonly string[]): Promise<void> {
    const steps: TransactionStep[] = []
    for (const [key, ofPage] of Map.groupBy(serials, pageOf)) {
      const left = Object.entries((await getJson<Page>(store, key)) ?? {}).filter(
        ([serial]) => !ofPage.includes(serial),
      )
      const value = left.length > 0 && jsonValue(Object.fromEntries(left))
      steps.push({ operations: [value ? { type: 'put', key, value } : { type: 'delete', key }] })
    }
    await transactSteps(store, steps)
  }

  return {
    clock,
    log,
    async fetch(coordinator, known, signal) {
      const response = await ask('list_revoked_certificates', { known }, coordinator, signal)
      const { revoked, records = [] } = response as { revoked: string[]; records?: string[] }
      await writing
        .run(() => saveRecords(revoked, records))
        .catch((error: unknown) => log.error('Failed to save revocation records', { error }))
      return revoked
    },
    async compare(coordinator, named, signal) {
      const pages = await store.range(PAGES)
      const forgotten = pages
        .flatMap(({ value }) => Object.entries(parseJsonValue(value) as Page))
        .filter(([serial]) => !named.has(serial))
      for (let from = 0; from < forgotten.length; from += RECALLED_MAX) {
        const some = forgotten.slice(from, from + RECALLED_MAX)
        await ask('recall_revocations', { records: some.map(([, record]) => record) }, coordinator, signal)
        // Delete the local duplicates. The coordinator republishes every revocation whose certificate has not expired yet.
        await writing.run(() => deleteRecords(some.map(([serial]) => serial)))
      }
    },
  }
}

function pageOf(serial: string): string {
  return PAGES + serial.slice(0, PAGE_DIGITS)
}
