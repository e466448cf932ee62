import type { ChangeEvent } from '../../base/store/control-store.ts'
import { type Clock, delay } from '../../base/time.ts'
import { compactedError } from '../vault/change-history.ts'
import { keysOf } from './key-names.ts'
import { entryOf, keyOf, type Keyspace } from './keyspace.ts'
import { prefixRange, revisionOf, type WatchResponse } from './wire.ts'

const RECONNECT_MS = 500

/**
 * Yields every change under a prefix from `revision` on, until the signal aborts. After a lost connection it resumes without a gap.
 * @throws {StorageError} P2P_STORAGE_COMPACTED, P2P_STORAGE_DAMAGED
 */
export async function* watchEntries(
  clock: Clock,
  keyspace: Keyspace,
  { prefix, revision, signal }: { prefix: string; revision: number; signal: AbortSignal },
): AsyncGenerator<ChangeEvent, void, undefined> {
  const range = prefixRange(keysOf(keyspace).data + prefix)
  while (!signal.aborted) {
    // Progress notifications keep the position of an idle watch ahead of compaction.
    const request = { create_request: { ...range, start_revision: revision, progress_notify: true } }
    for await (const response of untilBroken(keyspace.client.stream<WatchResponse>('watch', request, signal))) {
      if (response.compact_revision !== undefined) throw compactedError(revision, Number(response.compact_revision))
      if (response.canceled) break
      if (!response.created && !response.events) revision = Math.max(revision, revisionOf(response) + 1)
      for (const { type, kv } of response.events ?? []) {
        if (signal.aborted) return
        // etcd sends all events of one revision in one response.
        revision = Number(kv.mod_revision) + 1
        yield type === 'DELETE'
          ? { type: 'delete', key: keyOf(keyspace, kv), revision: revision - 1 }
          : { type: 'put', entry: entryOf(keyspace, kv) }
      }
    }
    await delay(clock, RECONNECT_MS, signal).catch(() => {})
  }
}

async function* untilBroken<T>(stream: AsyncIterable<T>): AsyncGenerator<T, void, undefined> {
  try {
    yield* stream
  } catch {
    // The caller reconnects. An outage that lasts ends the term, which is logged and aborts the watch.
  }
}
