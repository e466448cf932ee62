import { Buffer } from 'node:buffer'
import { z } from 'zod'
import { utf8 } from '../base/binary/bytes.ts'
import type { NodeSigner, NodeVerifier } from '../base/secrets/credentials.ts'
import { isNodeId, ROLES } from '../base/cluster/identity.ts'
import {
  ADDRESSES_MAX,
  type NodeRecord,
  LISTED_ACCOUNTS_MAX,
  REVOKED_SERIALS_MAX,
  SEEDS_MAX,
  SERVICE_PORTS_MAX,
  SERVICES_MAX,
} from '../base/cluster/member.ts'
import { tryParseJson } from '../base/json/parse-json.ts'
import { PAUSED_MAX } from '../base/services/planned-stop.ts'
import { SCOPE } from '../base/services/scope-schema.ts'
import { PATHS_MAX } from '../base/cluster/peer-paths.ts'
import { canonicalJson } from '../base/json/canonical-json.ts'
import { LIMITS } from './swim/limits.ts'
import type { RecordEnvelope, SignedRecord } from './swim/message.ts'

/** Prefix of the signed bytes, so that the signature cannot be used for anything else. */
const SIGNATURE_CONTEXT = utf8('p2p-core node record v1\0')

const count = z.int().min(0)
const nodeRecord = z.object({
  nodeId: z.string().refine(isNodeId),
  role: z.enum(ROLES),
  cluster: z.string().min(1).max(63),
  recordVersion: count,
  softwareVersion: z.string().max(64),
  features: z.array(z.string().max(32)).max(64).optional(),
  addresses: z.array(z.string().max(300)).max(ADDRESSES_MAX),
  gatewayAddress: z.string().max(300).optional(),
  reportedAddresses: z.array(z.string().max(300)).max(ADDRESSES_MAX).optional(),
  publicAddresses: z.array(z.string().max(300)).max(ADDRESSES_MAX).optional(),
  seeds: z
    .array(z.object({ address: z.string().max(300), nodeId: z.string().refine(isNodeId) }))
    .max(SEEDS_MAX)
    .optional(),
  paths: z
    .array(
      z.object({
        nodeId: z.string().refine(isNodeId),
        state: z.string().max(32),
        relay: z.string().refine(isNodeId).optional(),
      }),
    )
    .max(PATHS_MAX)
    .optional(),
  services: z
    .array(
      z.object({
        name: z.string().max(128),
        version: z.string().max(64),
        description: z.string().max(2_048),
        health: z.enum(['starting', 'healthy', 'failing', 'stopping']),
        isStopped: z.literal(true).optional(),
        isDeployed: z.literal(true).optional(),
        isAwaited: z.literal(true).optional(),
        ports: z.record(z.string().max(63), z.array(z.int().min(1).max(65_535)).max(SERVICE_PORTS_MAX)).optional(),
        methods: z.array(z.string().max(128)).max(512),
        privateMethods: z.array(z.string().max(128)).max(512).optional(),
        formerNames: z.record(z.string().max(128), z.string().max(128)).optional(),
        hasMoreMethods: z.literal(true).optional(),
        idempotent: z.array(z.string().max(128)).max(512).optional(),
        events: z.array(z.string().max(136)).max(64).optional(),
        scope: SCOPE.optional(),
        projectId: z.string().max(32).optional(),
      }),
    )
    .max(SERVICES_MAX),
  paused: z.array(z.string().max(128)).max(PAUSED_MAX).optional(),
  updating: z.array(z.string().max(128)).max(PAUSED_MAX).optional(),
  acknowledgedPauses: z.array(z.string().max(128)).max(PAUSED_MAX).optional(),
  isRestarting: z.literal(true).optional(),
  engineOutage: z.object({ reason: z.string(), haveContainersExited: z.literal(true).optional() }).optional(),
  hasMoreServices: z.literal(true).optional(),
  labels: z.record(z.string().regex(/^[A-Za-z0-9][A-Za-z0-9._/-]{0,127}$/), z.string().max(256)),
  capacity: z.object({ cpus: z.number().min(0), memoryBytes: z.number().min(0) }),
  platform: z.string().max(32).optional(),
  nodejs: z.string().max(64).optional(),
  installedNodejs: z.string().max(64).optional(),
  runtimes: z.record(z.string().max(32), z.string().max(32)).optional(),
  lacksPip: z.literal(true).optional(),
  lacksSandbox: z.literal(true).optional(),
  servers: z.array(z.string().max(32)).optional(),
  certificateSerial: z.string().max(64),
  trustedRoots: z
    .array(z.string().regex(/^[0-9a-f]{64}$/))
    .max(8)
    .optional(),
  issuerId: z
    .string()
    .regex(/^[0-9a-f]{64}$/)
    .optional(),
  startedAtMs: count,
  term: count.optional(),
  tokenKeys: z.string().max(8_192).optional(),
  programs: z
    .array(
      z.object({
        name: z.string().max(63),
        rights: z.string().max(32),
        hash: z.string().length(43),
        isLimited: z.literal(true).optional(),
      }),
    )
    .max(LISTED_ACCOUNTS_MAX)
    .optional(),
  unlistedAccounts: z.string().max(64).optional(),
  revokedSerials: z
    .array(z.string().regex(/^[0-9a-f]{1,40}$/))
    .max(REVOKED_SERIALS_MAX)
    .optional(),
  revokedCount: count.optional(),
}) satisfies z.ZodType<NodeRecord>

/** Returns the record bytes to sign and relay, or undefined if peers would reject them as too long or malformed. */
export function encodeRecord(record: NodeRecord): Uint8Array | undefined {
  const json = canonicalJson(record)
  if (json === undefined || !nodeRecord.safeParse(record).success) return undefined
  const bytes = utf8(json)
  return bytes.length <= LIMITS.recordBytesMax ? bytes : undefined
}

export function sealRecord(bytes: Uint8Array, signer: NodeSigner): RecordEnvelope {
  return {
    bytes,
    signature: signer.sign(signedBytes(bytes)),
    certificateChainPem: signer.certificateChainPem,
  }
}

/**
 * @returns undefined unless the record is well-formed, belongs to this cluster and was signed by the node it describes. The result shares
 *   no memory with `envelope`
 */
export function openRecord(
  envelope: RecordEnvelope,
  verifier: NodeVerifier,
  cluster: string,
): SignedRecord | undefined {
  const parsed = nodeRecord.safeParse(parseJson(envelope.bytes))
  if (!parsed.success || parsed.data.cluster !== cluster) return undefined
  const record: NodeRecord = parsed.data
  const signer = verifier.verify(signedBytes(envelope.bytes), envelope.signature, envelope.certificateChainPem)
  const isOwn = signer?.nodeId === record.nodeId && signer.role === record.role && signer.cluster === record.cluster
  if (!isOwn) return undefined
  return { record, envelope: { ...envelope, bytes: envelope.bytes.slice(), signature: envelope.signature.slice() } }
}

function signedBytes(bytes: Uint8Array): Uint8Array {
  return Buffer.concat([SIGNATURE_CONTEXT, bytes])
}

function parseJson(bytes: Uint8Array): unknown {
  return tryParseJson(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('utf8'))
}
