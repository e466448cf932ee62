import { join } from 'node:path'
import { DATABASE_SECRETS } from '../../base/services/databases.ts'
import type { ControlStore } from '../../base/store/control-store.ts'
import type { PortConnector } from '../../gateway/index.ts'
import { systemClock as clock, systemFiles as files, systemRandom as random } from '../../platform/index.ts'
import { logStoreThreadUrl } from '../../platform/release-files.ts'
import type { ServiceManager } from '../../runtime/index.ts'
import type { SpanListener } from '../../service/index.ts'
import { NodeTasks, SqliteStore, type TaskDisk } from '../../tasks/index.ts'
import type { TaskCalls } from '../../tasks/thread/index.ts'
import { storeThreads } from '../../telemetry/index.ts'
import type { DeploymentComponents } from './deployments.ts'
import type { ClusterAccess } from '../join-cluster.ts'
import type { NodeOptions } from '../options.ts'
import { storedKey } from './stored-key.ts'

const KEY = 'tasks/key'

export interface TaskWiringNeeds {
  services: ServiceManager
  specOf: DeploymentComponents['specOf']
  connectToPort: PortConnector
  announce: () => Promise<void>
  spans: SpanListener | undefined
}

/** Creates the node's tasks. Those on its disk are encrypted with a key stored in the vault. */
export function createTasks(
  { identity, vault, gossip: membership }: ClusterAccess,
  { services, specOf, connectToPort, announce, spans }: TaskWiringNeeds,
  { config: { stateDirectory }, log }: NodeOptions,
): NodeTasks {
  const disk = taskDisk(vault.store, join(stateDirectory, 'tasks'), identity.nodeId)

  async function serverOf(service: string, signal: AbortSignal) {
    const instances = services.host.stateOf(service)?.instances ?? []
    if (!instances.some(({ state }) => state === 'running')) throw new Error(`it is not running on ${identity.nodeId}`)

    const { manifest, secrets } = await specOf(service, signal)
    return {
      service,
      appDatabase: manifest.managedDatabase?.name ?? '',
      user: secrets[DATABASE_SECRETS.user] ?? '',
      password: secrets[DATABASE_SECRETS.password] ?? '',
      connect: () => connectToPort(`${service}:${manifest.managedDatabase?.port}`, [identity.nodeId]),
    }
  }

  async function openDatabase(service: string, project: string, signal: AbortSignal) {
    const server = await serverOf(service, signal)
    // Only a node with such a database loads its driver.
    const { openPostgresStore } = await import('../../tasks/postgres/index.ts')
    return openPostgresStore(server, project, signal)
  }

  async function openOutbox(service: string, signal: AbortSignal) {
    const server = await serverOf(service, signal)
    const { openPostgresOutbox } = await import('../../tasks/postgres/index.ts')
    return openPostgresOutbox(server, server.appDatabase)
  }

  const outboxes = { open: openOutbox, events: services.eventHub }
  const { scopes, taskTargets: targets } = services
  return new NodeTasks(
    { clock, random, log, membership, calls: services, scopes, targets, disk, openDatabase, outboxes, announce, spans },
    identity,
  )
}

function taskDisk(vault: ControlStore, directory: string, nodeId: string): TaskDisk {
  const path = join(directory, 'queue.db')
  const earlierPath = join(directory, 'tasks.db')
  const has = async (file: string): Promise<boolean> => (await files.facts(file)) !== undefined

  return {
    exists: async () => (await has(path)) || has(earlierPath),
    async open() {
      await files.makeDirectory(directory)
      const request = {
        path,
        key: await storedKey(vault, KEY),
        earlierPath: (await has(earlierPath)) ? earlierPath : undefined,
      }
      return SqliteStore.open(storeThreads(logStoreThreadUrl())<TaskCalls>('tasks', directory), nodeId, request)
    },
  }
}
