import { z } from 'zod'
import { codeOf, DeployError, messageOf } from '../../base/errors.ts'
import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import type { Member, Membership } from '../../base/cluster/member.ts'
import { type Random, shuffle } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import {
  type Caller,
  defineService,
  method,
  type ServiceDefinition,
  requireService,
  contextOfNode,
} from '../../service/index.ts'
import {
  type ArtifactSource,
  type ArtifactStore,
  inPieces,
  firstBytes,
  storedSegments,
  type SignedBundle,
} from '../../bundles/index.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'

/** Name of the built-in service that other nodes read artifacts from. */
const SERVICE = 'artifacts'
const REQUEST_TIMEOUT_MS = 10_000
/** A transfer fails if no data arrives for this long. */
const IDLE_MS_MAX = 30_000
/** Maximum number of neighbours to query for an artifact or its signature. */
const NEIGHBOURS_MAX = 8
const HINTS_MAX = 256

export interface ArtifactExchangeNeeds {
  clock: Clock
  random: Random
  membership: Membership
  calls: Caller
  store: Pick<ArtifactStore, 'get' | 'read'>
  /** Creates a fresh signature for the artifact. Available only on coordinators. */
  readonly sign?: ((digest: ArtifactDigest) => SignedBundle | undefined) | undefined
  /** Returns the nodes that reported having the artifact; leader only. */
  readonly holdersOf?: ((digest: ArtifactDigest) => readonly NodeId[]) | undefined
}

export interface ArtifactExchangeOptions {
  identity: NodeIdentity
  softwareVersion: string
}

/** Exchanges artifacts with other nodes. */
export interface ArtifactExchange {
  /** The built-in service `artifacts`, from which other nodes read this node's artifacts. */
  readonly service: ServiceDefinition
  /** Returns the nodes that may have the artifact: neighbours first, coordinators last. */
  sourcesOf(digest: ArtifactDigest): ArtifactSource[]
  /**
   * Fetches an artifact's signature from a coordinator, or from a neighbour if no coordinator is available.
   * @throws {DeployError} P2P_ARTIFACT_UNAVAILABLE
   */
  signatureOf(digest: ArtifactDigest, signal: AbortSignal): Promise<SignedBundle>
}

const DIGEST = z.string().regex(/^[0-9a-f]{64}$/)

export function createArtifactExchange(
  needs: ArtifactExchangeNeeds,
  { identity, softwareVersion }: ArtifactExchangeOptions,
): ArtifactExchange {
  const { clock, random, membership, calls, store } = needs
  /** Nodes that hold each artifact, as last reported by a coordinator. May be stale. */
  const hints = new Map<ArtifactDigest, readonly NodeId[]>()

  const others = (): Member[] =>
    membership
      .members()
      .filter(({ record, status }) => status === 'alive' && record.nodeId !== identity.nodeId)
      .filter(({ record }) => record.services.some(({ name }) => name === SERVICE))

  const coordinatorsAndNeighbours = (digest: ArtifactDigest): { coordinators: Member[]; neighbours: Member[] } => {
    // The leader comes first: it signs on request, whereas a standby may hold the signature of a coordinator that has since been removed.
    const coordinators = others()
      .filter(({ record }) => record.role === 'coordinator')
      .sort((a, b) => (b.record.term ?? 0) - (a.record.term ?? 0))
    const workers = others().filter(({ record }) => record.role !== 'coordinator')
    // While no coordinator is available, the list of holders is not refreshed, so it may omit nodes that have fetched the artifact since.
    const hinted = coordinators.length > 0 ? hints.get(digest) : undefined
    const likely = hinted ? workers.filter(({ record }) => hinted.includes(record.nodeId)) : workers
    const holders = new Set(needs.holdersOf?.(digest))
    const rank = ({ record }: Member): number => (holders.has(record.nodeId) ? 0 : 1)
    const neighbours = shuffle(random, likely).toSorted((a, b) => rank(a) - rank(b))
    return { coordinators, neighbours: neighbours.slice(0, NEIGHBOURS_MAX) }
  }

  const source = ({ record: { nodeId, role } }: Member): ArtifactSource => ({
    nodeId,
    isCoordinator: role === 'coordinator',
    async *read(digest, offset, signal, length) {
      const context = contextOfNode({ clock, random }, identity, SERVICE, IDLE_MS_MAX, signal)
      const chunks = await calls.call('artifacts/read', { digest, offset, ...(length && { length }) }, context, nodeId)
      yield* chunks as AsyncIterable<Uint8Array>
    },
    async segments(digest, signal) {
      const context = contextOfNode({ clock, random }, identity, SERVICE, REQUEST_TIMEOUT_MS, signal)
      return calls.call('artifacts/segments', { digest }, context, nodeId)
    },
  })

  const ask = async (nodeId: NodeId, digest: ArtifactDigest, signal: AbortSignal): Promise<SignedBundle> => {
    const context = contextOfNode({ clock, random }, identity, SERVICE, REQUEST_TIMEOUT_MS, signal)
    const response = (await calls.call('artifacts/describe', { digest }, context, nodeId)) as Description
    if (hints.size >= HINTS_MAX) hints.clear()
    if (response.holders) hints.set(digest, response.holders)
    return response.signed
  }

  return {
    service: defineService({
      name: SERVICE,
      version: softwareVersion,
      description: 'Serves service bundles to other nodes',
      methods: {
        read: method({
          description: 'Streams a bundle from a given offset; called by other nodes',
          public: true,
          requiredRole: 'admin',
          stream: true,
          timeoutMs: IDLE_MS_MAX,
          params: z.strictObject({ digest: DIGEST, offset: z.int().min(0), length: z.int().min(1).optional() }),
          handler({ digest, offset, length = Infinity }, { caller, signal }) {
            requireService(caller, 'artifacts/read', SERVICE)
            return inPieces(firstBytes(store.read(digest, offset, signal), length), clock)
          },
        }),
        segments: method({
          description: "Lists a bundle's segments, so that a node can read only those it lacks; called by other nodes",
          public: true,
          requiredRole: 'admin',
          params: z.strictObject({ digest: DIGEST }),
          async handler({ digest }, { caller, signal }) {
            requireService(caller, 'artifacts/segments', SERVICE)
            const segments = await storedSegments(store, digest, signal)
            return segments.map((segment) => ({ digest: segment.digest, sizeBytes: segment.sizeBytes }))
          },
        }),
        describe: method({
          description: "Returns a bundle's signed statement and the nodes that hold it; called by other nodes",
          public: true,
          requiredRole: 'admin',
          params: z.strictObject({ digest: DIGEST }),
          handler({ digest }, { caller }): Description {
            requireService(caller, 'artifacts/describe', SERVICE)
            const signed = needs.sign?.(digest) ?? store.get(digest)?.signed
            if (!signed) throw unknown(digest, identity.nodeId)
            const holders = needs.holdersOf?.(digest)
            return { signed, ...(holders && { holders: [...holders] }) }
          },
        }),
      },
    }),

    sourcesOf(digest) {
      const { coordinators, neighbours } = coordinatorsAndNeighbours(digest)
      return [...neighbours, ...coordinators].map(source)
    },

    async signatureOf(digest, signal) {
      const own = needs.sign?.(digest)
      if (own) return own
      const { coordinators, neighbours } = coordinatorsAndNeighbours(digest)
      const reasons: string[] = []
      let isMissingOnCoordinator = needs.sign !== undefined
      for (const { record } of [...coordinators, ...neighbours]) {
        signal.throwIfAborted()
        try {
          return await ask(record.nodeId, digest, signal)
        } catch (error) {
          reasons.push(`${record.nodeId}: ${messageOf(error)}`)
          isMissingOnCoordinator ||=
            record.role === 'coordinator' && record.term !== 0 && codeOf(error) === 'P2P_ARTIFACT_UNKNOWN'
        }
      }
      const stored = store.get(digest)?.signed
      if (stored) return stored
      const failures = reasons.join('; ') || 'no other node is available'
      const message = isMissingOnCoordinator
        ? `Bundle ${digest} is missing on the coordinator and on every reachable node (${failures}): deploy the service again`
        : `No node could provide the signature of bundle ${digest} (${failures}). Retrying when a coordinator is available`
      throw new DeployError('P2P_ARTIFACT_UNAVAILABLE', message, { digest, is_lost: isMissingOnCoordinator })
    },
  }
}

interface Description {
  signed: SignedBundle
  holders?: NodeId[]
}

function unknown(digest: ArtifactDigest, nodeId: NodeId): DeployError {
  return new DeployError('P2P_ARTIFACT_UNKNOWN', `Node ${nodeId} does not have bundle ${digest}`, {
    digest,
    node: nodeId,
  })
}
