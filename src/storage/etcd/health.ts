import { formatBytes } from '../../base/binary/bytes.ts'
import { messageOf } from '../../base/errors.ts'
import type { EtcdClient } from './client.ts'
import { refusalError } from './errors.ts'
import { databaseFull, problemOf } from './failure.ts'
import { versionProblem } from './program.ts'
import { encode, revisionOf, type StatusResponse } from './wire.ts'

const INSPECT_MS = 1_500
const QUOTA_WARNING_RATIO = 0.8
const RECLAIM_MS = 120_000

export interface EtcdHealth {
  /** Undefined if etcd does not respond. */
  version: string | undefined
  /** Whether a linearizable read succeeded. */
  hasQuorum: boolean
  /** Sentences that include the fix. */
  problems: string[]
}

/** The quota changes only when etcd restarts, and reading it means fetching all metrics. */
const quotas = new WeakMap<EtcdClient, number>()

/** Checks the quorum, the alarms and the size of the database. Never rejects. */
export async function inspectEtcd(client: EtcdClient, timeoutMs = INSPECT_MS): Promise<EtcdHealth> {
  const options = { isRepeatable: true, timeoutMs }
  const [status, read] = await Promise.allSettled([
    client.call<StatusResponse>('maintenance/status', {}, { ...options, isLocal: true }),
    client.call('kv/range', { key: encode('/p2p/') }, options),
  ])
  const hasQuorum = read.status === 'fulfilled'
  const problems = hasQuorum ? [] : [problemOf(read.reason, client.isExternal)]
  if (status.status === 'rejected') return { version: undefined, hasQuorum, problems }
  return {
    version: status.value.version,
    hasQuorum,
    problems: [...problems, ...(await dataProblems(client, status.value))],
  }
}

/**
 * Checks that an external etcd cluster can hold the cluster's state.
 * @returns its version
 * @throws {StorageError} P2P_CLUSTER_REFUSED with everything that is wrong
 */
export async function checkExternalEtcd(client: EtcdClient): Promise<string> {
  const { version, problems } = await inspectEtcd(client, 10_000)
  if (version === undefined) throw refusalError(problems[0] ?? 'etcd did not report its version. Check etcd_endpoints')
  const all = [versionProblem(version, []) ?? [], problems].flat()
  if (all.length > 0) throw refusalError(all.join('. '))
  return version
}

export function isFull({ errors = [] }: StatusResponse): boolean {
  return errors.some((error) => error.includes('NOSPACE'))
}

/**
 * Discards the history, defragments the member and clears the alarms, so that a full database accepts writes again. The alarms of other
 * members are cleared too, because a failed member cannot clear its own. A member that is still full raises its alarm again.
 */
export async function reclaimSpace(client: EtcdClient, status: StatusResponse, signal: AbortSignal): Promise<void> {
  const options = { timeoutMs: RECLAIM_MS, signal }
  await client
    .call('kv/compaction', { revision: revisionOf(status), physical: true }, options)
    .catch((error: unknown) => {
      if (!messageOf(error).includes('revision has been compacted')) throw error
    })
  await client.call('maintenance/defragment', {}, options)
  const { alarms = [] } = await client.call<{ alarms?: { alarm: string }[] }>(
    'maintenance/alarm',
    { action: 'GET' },
    options,
  )
  for (const alarm of alarms.filter((one) => one.alarm === 'NOSPACE')) {
    await client.call('maintenance/alarm', { ...alarm, action: 'DEACTIVATE' }, options)
  }
}

async function dataProblems(client: EtcdClient, status: StatusResponse): Promise<string[]> {
  const { isExternal } = client
  if (status.errors?.some((error) => error.includes('CORRUPT'))) {
    return ['etcd has detected corrupt data and refuses writes. Restore a backup with "p2p storage restore"']
  }
  if (isFull(status)) return [`etcd refuses writes: ${databaseFull(isExternal)}`]
  if (!isExternal) return []
  const bytes = Number(status.dbSize ?? 0)
  const quota = await quotaOf(client)
  if (quota === undefined || bytes < quota * QUOTA_WARNING_RATIO) return []
  // Read the quota again next time, in case it has been raised.
  quotas.delete(client)
  return [
    `The etcd database uses ${formatBytes(bytes)} of its ${formatBytes(quota)} quota. Compact and defragment it, and set --auto-compaction-retention`,
  ]
}

async function quotaOf(client: EtcdClient): Promise<number | undefined> {
  if (!quotas.has(client)) {
    const quota = /^etcd_server_quota_backend_bytes (\S+)/m.exec(await client.metrics().catch(() => ''))?.[1]
    if (Number(quota) > 0) quotas.set(client, Number(quota))
  }
  return quotas.get(client)
}
