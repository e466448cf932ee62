import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { explainSystemError } from '../../base/system/system-errors.ts'
import { createEtcdClient, type EtcdClient } from './client.ts'
import { etcdUnavailable, refusalError } from './errors.ts'
import { startEtcd, untilReady } from './etcd-process.ts'
import type { EtcdMemberOptions } from './member.ts'
import { hasData } from './member-directory.ts'
import type { EtcdNeeds } from './needs.ts'
import { findEtcd } from './program.ts'

/** The duplicate opens no port and has no peer certificate, so it cannot disturb members that are still running. */
const ALONE = ['--force-new-cluster', '--listen-peer-urls=unix://peer:0']

/**
 * Runs a one-member etcd cluster on a duplicate of a stopped member's data, for reading the state after the quorum is lost. The member may have
 * been behind the others. Its own data is not changed, and the duplicate is removed afterwards.
 * @throws {StorageError} P2P_CLUSTER_REFUSED, P2P_CLUSTER_ETCD_UNAVAILABLE, P2P_STORAGE_FULL
 */
export async function withRecoveredEtcd<T>(
  needs: EtcdNeeds,
  { directory, etcdPath }: EtcdMemberOptions,
  use: (client: EtcdClient) => Promise<T>,
): Promise<T> {
  const { files } = needs
  if (!(await hasData(files, directory))) {
    throw refusalError(
      `There is no etcd data in ${directory}. Recover on another coordinator, or restore a backup with "p2p storage restore"`,
    )
  }
  const program = await findEtcd(etcdPath)
  const duplicate = join(directory, 'copy')
  const client = createEtcdClient(needs, { directory: duplicate })
  try {
    await files.removeTree(duplicate)
    await files.makeDirectory(duplicate)
    await cp(join(directory, 'data'), join(duplicate, 'data'), { recursive: true }).catch((error: unknown) => {
      throw explainSystemError(error, duplicate)
    })
    const etcd = await startEtcd(needs, program, duplicate, ALONE)
    try {
      const gone = new AbortController()
      void etcd.exited.then((reason) =>
        gone.abort(etcdUnavailable(`Cannot read the etcd data in ${directory}: ${reason}`)),
      )
      await untilReady(
        needs,
        client,
        gone.signal,
        () => 'etcd did not start on a copy of the data. Recover on another coordinator',
      )
      return await use(client)
    } finally {
      client.close()
      await etcd.stop()
    }
  } finally {
    await files.removeTree(duplicate)
  }
}
