import { z } from 'zod'
import { isNodeId, type NodeId } from '../../base/cluster/identity.ts'
import type { Membership } from '../../base/cluster/member.ts'
import { DeployError } from '../../base/errors.ts'
import { receiveFolder, sendFolder } from '../../data/index.ts'
import {
  INSPECTED_DATA,
  VOLUME_FILL,
  WRITTEN_DATA,
  WRITTEN_DATA_CALL_MS_MAX,
  type WrittenData,
} from '../../runtime/contract/written-data.ts'
import { type FetchSet, fillVolume, restoreVolume, type WriteWatch } from '../../runtime/index.ts'
import { method, requireLeader, requireService, type ServiceDefinition } from '../../service/index.ts'
import { SERVICE_NAME } from '../contract/deployment-schemas.ts'
import type { AgentClient } from './agent-client.ts'
import type { DataUsers } from './data-users.ts'

/** Keeps a node's report far below the size limit of a message. */
const REPORTED_CHARACTERS_MAX = 128 * 1_024
const READERS_MAX = 256

const NODE = z.string().refine(isNodeId)
const SET = { service: SERVICE_NAME, key: WRITTEN_DATA.shape.key }

interface WrittenDataNeeds {
  writes: WriteWatch
  membership: Membership
  client: Pick<AgentClient, 'readWritten'>
  users: Pick<DataUsers, 'whileStopped'>
  /** See `NodeUnusedDataNeeds`. */
  exclusively(service: string, work: () => Promise<void>): Promise<void>
}

/** The methods of `deploy_agent` behind `p2p data keep`. */
export function writtenDataMethods(needs: WrittenDataNeeds): ServiceDefinition['methods'] {
  const { writes, membership, users } = needs
  const access = { public: true, requiredRole: 'admin', timeoutMs: WRITTEN_DATA_CALL_MS_MAX } as const
  /** By the key of a set, the node that the leader has allowed to read it. */
  const readers = new Map<string, NodeId>()

  const fetcher =
    (service: string, signal: AbortSignal): FetchSet =>
    async (nodeId, key, directory) => {
      const bytesMax = await writes.store.usableBytes()
      await receiveFolder(await needs.client.readWritten(nodeId, { service, key }, signal), directory, {
        service,
        bytesMax,
      })
    }

  return {
    inspect_written: method({
      ...access,
      description: 'Lists the data that a service has written outside its volumes; called by the leader',
      params: z.strictObject({ service: SERVICE_NAME }),
      result: INSPECTED_DATA,
      async handler({ service }, { caller }) {
        requireLeader(caller, 'deploy_agent/inspect_written', 'orchestrator', membership)
        return { sets: await writes.inspect(service), ...(await writes.room()) }
      },
    }),
    scan_written: method({
      ...access,
      description: "Looks quickly for such data of some services, and lists all of the node's; called by the leader",
      params: z.strictObject({ services: z.array(SERVICE_NAME) }),
      result: z.array(WRITTEN_DATA),
      async handler({ services }, { caller }) {
        requireLeader(caller, 'deploy_agent/scan_written', 'orchestrator', membership)
        await writes.scanServices(services)
        return reportedData(writes.list())
      },
    }),
    list_written: method({
      ...access,
      description: 'Streams the paths and digests of such data, and lets another node read it; called by the leader',
      stream: true,
      params: z.strictObject({ ...SET, reader: NODE }),
      async *handler({ service, key, reader }, { caller }) {
        requireLeader(caller, 'deploy_agent/list_written', 'orchestrator', membership)
        readers.delete(key)
        readers.set(key, reader)
        for (const oldest of [...readers.keys()].slice(0, -READERS_MAX)) readers.delete(oldest)

        yield* await writes.listFiles(service, key)
      },
    }),
    read_written: method({
      ...access,
      description: 'Streams files that were set aside; called by the node that merges them',
      stream: true,
      params: z.strictObject(SET),
      handler({ service, key }, { caller }) {
        requireService(caller, 'deploy_agent/read_written', 'deploy_agent')
        const set = writes.store.get(key)
        if (set?.service === service && readers.get(key) === caller.nodeId)
          return sendFolder(writes.store.directoryOf(set))
        throw new DeployError(
          'P2P_DEPLOY_REFUSED',
          `The leader has not offered these files of ${service} to ${caller.nodeId}`,
        )
      },
    }),
    mark_written: method({
      ...access,
      description: 'Records that volumes have all the files of a set; called by the leader',
      params: z.strictObject(SET),
      result: z.object({}),
      async handler({ service, key }, { caller }) {
        requireLeader(caller, 'deploy_agent/mark_written', 'orchestrator', membership)
        await writes.markCopied(service, key)
        return {}
      },
    }),
    fill_volume: method({
      ...access,
      description: 'Copies files that were set aside to a volume, or undoes that; called by the leader',
      params: z.strictObject({
        ...SET,
        others: z
          .array(z.strictObject({ nodeId: NODE, key: SET.key }))
          .max(READERS_MAX)
          .optional(),
        operation: z.int().min(0),
        volume: VOLUME_FILL,
        isUndo: z.boolean(),
      }),
      result: z.object({}),
      async handler({ isUndo, ...request }, { caller, signal }) {
        requireLeader(caller, 'deploy_agent/fill_volume', 'orchestrator', membership)
        const change = async (): Promise<void> => {
          if (isUndo) return restoreVolume(writes, request)
          await fillVolume(writes, request, fetcher(request.service, signal))
          await writes.markCopied(request.service, request.key)
        }

        // Other services may share an existing volume.
        const { isNew, directory } = request.volume
        await needs.exclusively(request.service, async () => {
          await (isNew ? change() : users.whileStopped(directory, change))
        })
        return {}
      },
    }),
  }
}

/** Chooses what fits in a report. Services take turns, so that none can crowd out another. */
export function reportedData(all: readonly WrittenData[]): WrittenData[] {
  const byService = [...Map.groupBy(all, ({ service }) => service).values()]
  const turns = byService.flatMap((sets) => sets.map((set, turn) => ({ set, turn })))

  const reported: WrittenData[] = []
  let left = REPORTED_CHARACTERS_MAX
  for (const { set } of turns.sort((a, b) => a.turn - b.turn)) {
    const { length } = JSON.stringify(set)
    if (length > left) continue

    left -= length
    reported.push({ ...set })
  }
  return reported
}
