import { messageOf } from '../base/errors.ts'
import type { NodeConfig } from '../config/index.ts'
import { systemClock as clock, systemFiles as files, trustSystemAuthorities } from '../platform/index.ts'
import type { StartProbe } from './probe-start.ts'

export interface EtcdProbe {
  /** `unused`: this node runs no member, and its configuration names no external cluster. */
  use: 'unused' | 'member' | 'external'
  /** Undefined if the program is unusable or the external cluster does not respond. */
  version: string | undefined
  /** Sentences that include the fix. */
  problems: string[]
  /** Whether etcd responded and has a quorum. Undefined if it was not asked. */
  hasQuorum?: boolean
}

/** Checks the external etcd cluster, or else the etcd program and, while the node is running, its member. Changes nothing. */
export async function probeEtcd(config: NodeConfig, { isLocked }: Pick<StartProbe, 'isLocked'>): Promise<EtcdProbe> {
  const { createEtcdClient, findEtcd, inspectEtcd, versionProblem } = await import('../storage/etcd/index.ts')
  const { etcdDirectory } = await import('./coordinators/stored-etcd-membership.ts')
  const inspect = (address: Parameters<typeof createEtcdClient>[1]) => {
    const client = createEtcdClient({ files, clock }, address)
    return inspectEtcd(client, 5_000).finally(() => client.close())
  }
  if (config.etcd.endpoints.length > 0) {
    trustSystemAuthorities()
    const health = await inspect(config.etcd)
    const tooOld = health.version === undefined ? undefined : versionProblem(health.version, [])
    return { use: 'external', ...health, problems: [tooOld ?? [], health.problems].flat() }
  }
  const directory = etcdDirectory(config)
  const use = (await files.facts(directory).catch(() => undefined)) ? 'member' : 'unused'
  try {
    const { version } = await findEtcd(config.etcd.path)
    return { use, problems: [], ...(use === 'member' && isLocked && (await inspect({ directory }))), version }
  } catch (error) {
    return { use, version: undefined, problems: [messageOf(error)] }
  }
}
