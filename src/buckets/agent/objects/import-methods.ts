import type { z } from 'zod'
import { toHex } from '../../../base/binary/bytes.ts'
import { DeployError, messageOf } from '../../../base/errors.ts'
import { cutReason } from '../../../base/text/cut-text.ts'
import { delay } from '../../../base/time.ts'
import type { TasksNeeds } from '../../../deploy/agent/agent-features.ts'
import { contextOfNode, method, requireLeader, requireService, type ServiceDefinition } from '../../../service/index.ts'
import { IMPORT_IDLE_MS_MAX, IMPORT_TASK, type ImportProgress, VOLUME_OFFER } from '../../contract/volume-import.ts'
import { importFiles, type VolumeItem, volumeItems } from './import-files.ts'
import { ObjectClient } from './object-client.ts'

const AGENT = 'deploy_agent'
const PROGRESS_MS = 1_000
const TICKET_BYTES = 16

interface ImportNeeds extends TasksNeeds {
  /** Resolves when every write to a bucket through this node's server is on disk. */
  syncWrites(service: string): Promise<void>
}

/** The methods with which a bucket's node fetches a volume's files from their node, which may be the same one. */
export function volumeImportMethods(needs: ImportNeeds): NonNullable<ServiceDefinition['methods']> {
  const { clock, random, membership, data } = needs
  const offers = new Map<string, z.infer<typeof VOLUME_OFFER>>()
  const internal = { public: true, requiredRole: 'admin', timeoutMs: IMPORT_IDLE_MS_MAX } as const

  return {
    offer_volume: method({
      ...internal,
      description: "Lets a node read a volume's files once; called by the leader",
      params: VOLUME_OFFER,
      handler(offer, { caller }) {
        requireLeader(caller, `${AGENT}/offer_volume`, 'orchestrator', membership)
        const ticket = toHex(random.bytes(TICKET_BYTES))
        offers.set(ticket, offer)
        clock.after(IMPORT_IDLE_MS_MAX, () => offers.delete(ticket))
        return { ticket }
      },
    }),
    read_volume: method({
      ...internal,
      stream: true,
      description: "Streams a volume's files; called by the node to which they were offered",
      params: IMPORT_TASK.pick({ ticket: true }),
      handler({ ticket }, { caller }) {
        requireService(caller, `${AGENT}/read_volume`, AGENT)
        const offer = offers.get(ticket)
        if (offer?.reader !== caller.nodeId)
          throw new DeployError('P2P_DEPLOY_REFUSED', `The leader has offered no such volume to ${caller.nodeId}`)

        offers.delete(ticket)
        return volumeItems(data.live.filesIn(offer.directory, offer.folder))
      },
    }),
    import_volume: method({
      ...internal,
      stream: true,
      description: "Stores a volume's files in a bucket; called by the leader",
      params: IMPORT_TASK,
      handler(task, { caller, signal }) {
        requireLeader(caller, `${AGENT}/import_volume`, 'orchestrator', membership)
        return runImport(needs, task, signal)
      },
    }),
  }
}

/** Reports every second. The last report has `is_done` or `failure`. */
async function* runImport(
  needs: ImportNeeds,
  { bucket, source, ticket, prefix }: z.infer<typeof IMPORT_TASK>,
  cancelled: AbortSignal,
): AsyncGenerator<ImportProgress> {
  const progress: ImportProgress = { imported: 0, bytes: 0, unchanged: 0, skipped: 0, notes: [] }
  const ended = new AbortController()
  const signal = AbortSignal.any([cancelled, ended.signal])

  const transfer = async (): Promise<void> => {
    const { spec } = await needs.planned(bucket, signal)
    using client = new ObjectClient(needs, spec, signal)
    const context = contextOfNode(needs, needs.identity, AGENT, IMPORT_IDLE_MS_MAX, signal)
    const items = await needs.calls.call(`${AGENT}/read_volume`, { ticket }, context, source)
    await importFiles(client, items as AsyncIterable<VolumeItem>, prefix, progress)
    await needs.syncWrites(bucket)
  }
  const outcome = transfer()
    .then(() => ({ is_done: true }))
    .catch((error: unknown) => ({ failure: cutReason(messageOf(error)) }))
    .finally(() => ended.abort())

  while (!signal.aborted) {
    yield { ...progress, notes: [] }
    await delay(needs.clock, PROGRESS_MS, signal).catch(() => {})
  }
  yield { ...(await outcome), ...progress }
}
