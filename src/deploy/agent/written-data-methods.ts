import { z } from 'zod'
import type { Membership } from '../../base/cluster/member.ts'
import {
  INSPECTED_DATA,
  VOLUME_FILL,
  WRITTEN_DATA,
  WRITTEN_DATA_CALL_MS_MAX,
  type WrittenData,
} from '../../runtime/contract/written-data.ts'
import { fillVolume, restoreVolume, type WriteWatch } from '../../runtime/index.ts'
import { method, requireLeader, type ServiceDefinition } from '../../service/index.ts'
import { SERVICE_NAME } from '../contract/deployment-schemas.ts'
import type { DataUsers } from './data-users.ts'

/** Keeps a node's report far below the size limit of a message. */
const REPORTED_CHARACTERS_MAX = 128 * 1_024

interface WrittenDataNeeds {
  writes: WriteWatch
  membership: Membership
  users: Pick<DataUsers, 'whileStopped'>
  /** See `NodeUnusedDataNeeds`. */
  exclusively(service: string, work: () => Promise<void>): Promise<void>
}

/** The methods of `deploy_agent` behind `p2p data keep`. */
export function writtenDataMethods(needs: WrittenDataNeeds): ServiceDefinition['methods'] {
  const { writes, membership, users } = needs
  const access = { public: true, requiredRole: 'admin', timeoutMs: WRITTEN_DATA_CALL_MS_MAX } as const

  return {
    inspect_written: method({
      ...access,
      description: 'Lists the data that a service has written outside its volumes; called by the leader',
      params: z.strictObject({ service: SERVICE_NAME }),
      result: INSPECTED_DATA,
      async handler({ service }, { caller }) {
        requireLeader(caller, 'deploy_agent/inspect_written', 'orchestrator', membership)
        return { sets: await writes.inspect(service), availableBytes: await writes.store.availableBytes() }
      },
    }),
    fill_volume: method({
      ...access,
      description: 'Copies files that were set aside to a volume, or undoes that; called by the leader',
      params: z.strictObject({
        service: SERVICE_NAME,
        key: WRITTEN_DATA.shape.key,
        operation: z.int().min(0),
        volume: VOLUME_FILL,
        isUndo: z.boolean(),
      }),
      result: z.object({}),
      async handler({ isUndo, ...request }, { caller }) {
        requireLeader(caller, 'deploy_agent/fill_volume', 'orchestrator', membership)
        const change = (): Promise<void> => (isUndo ? restoreVolume : fillVolume)(writes, request)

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
