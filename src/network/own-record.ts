import { canonicalJson } from '../base/json/canonical-json.ts'
import type { NodeSigner } from '../base/secrets/credentials.ts'
import { NetworkError } from '../base/errors.ts'
import type { NodeId, NodeRole } from '../base/cluster/identity.ts'
import type { Logger } from '../base/logging/log.ts'
import type { NodeRecord } from '../base/cluster/member.ts'
import type { Clock, Timer } from '../base/time.ts'
import { fitRecord, type MethodPriority } from './fit-record.ts'
import { encodeRecord, sealRecord } from './record.ts'
import type { SignedRecord } from './swim/message.ts'
import { OmittedMethods } from './omitted-methods.ts'

/** The fields of this node's gossip record that can change at runtime. `role` must match the node's current certificate. */
export type RecordPatch = Partial<
  Pick<
    NodeRecord,
    | 'role'
    | 'term'
    | 'paused'
    | 'updating'
    | 'acknowledgedPauses'
    | 'isRestarting'
    | 'engineOutage'
    | 'addresses'
    | 'publicAddresses'
    | 'reportedAddresses'
    | 'gatewayAddress'
    | 'seeds'
    | 'paths'
    | 'services'
    | 'labels'
    | 'capacity'
    | 'platform'
    | 'nodejs'
    | 'installedNodejs'
    | 'runtimes'
    | 'lacksPip'
    | 'lacksSandbox'
    | 'servers'
    | 'features'
    | 'certificateSerial'
    | 'trustedRoots'
    | 'issuerId'
    | 'tokenKeys'
    | 'programs'
    | 'unlistedAccounts'
    | 'revokedSerials'
    | 'revokedCount'
  >
>

interface OwnRecordNeeds {
  clock: Clock
  log: Logger
  signer: NodeSigner
  /** Decides which methods to advertise if they do not all fit in the gossip record. By default, each service's first methods are included. */
  methodPriority?: MethodPriority
  /** Announces the record to the cluster. */
  publish: (signed: SignedRecord) => void
}

/** Changes within this interval are coalesced into one announcement. */
const PUBLISH_INTERVAL_MS = 250

/** The record that this node publishes to the cluster. It is trimmed to fit, signed, and announced on every change. */
export class OwnRecord {
  readonly #needs: OwnRecordNeeds
  readonly #omitted: OmittedMethods
  #untrimmed: NodeRecord
  /** The trimmed record. The published version may lag by up to {@link PUBLISH_INTERVAL_MS}. */
  #record: NodeRecord
  #isRunning = false
  #timer: Timer | undefined
  #publishedMs = Number.NEGATIVE_INFINITY

  constructor(
    needs: OwnRecordNeeds,
    options: { nodeId: NodeId; role: NodeRole; softwareVersion: string; record: RecordPatch },
  ) {
    this.#needs = needs
    this.#omitted = new OmittedMethods(needs)
    this.#untrimmed = this.#record = {
      nodeId: options.nodeId,
      role: options.role,
      softwareVersion: options.softwareVersion,
      cluster: '',
      recordVersion: 0,
      addresses: [],
      services: [],
      labels: {},
      capacity: { cpus: 0, memoryBytes: 0 },
      certificateSerial: '',
      startedAtMs: 0,
      ...options.record,
    }
  }

  get current(): NodeRecord {
    return this.#record
  }

  /** @returns the node's initial record @throws {NetworkError} P2P_NETWORK_RECORD_INVALID */
  start(cluster: string): SignedRecord {
    this.#untrimmed = { ...this.#untrimmed, cluster, startedAtMs: Math.floor(this.#needs.clock.wallMs()) }
    this.#record = this.#fit(this.#untrimmed)
    const signed = this.#seal()
    this.#isRunning = true
    return signed
  }

  /** Stops all announcements. Idempotent. @param last a change to publish first */
  stop(last?: RecordPatch): void {
    if (last && this.#isRunning && this.update(last)) this.#needs.publish(this.#seal())
    this.#isRunning = false
    this.#timer?.cancel()
    this.#omitted.stop()
  }

  /**
   * Updates the record. The caller must then announce it.
   * @returns false if nothing changed
   * @throws {NetworkError} P2P_NETWORK_RECORD_INVALID if other nodes would reject the record, which is then left unchanged
   */
  update(patch: RecordPatch): boolean {
    const complete: NodeRecord = { ...this.#untrimmed, ...patch }
    if (canonicalJson(complete) === canonicalJson(this.#untrimmed)) return false
    // The cluster ID is unknown until `start`, which trims and validates the record.
    if (!this.#isRunning) {
      this.#untrimmed = this.#record = complete
      return true
    }
    const record = { ...this.#fit(complete), recordVersion: this.#record.recordVersion }
    assertAcceptable(record)
    this.#untrimmed = complete
    if (canonicalJson(record) === canonicalJson(this.#record)) return false
    this.#record = record
    return true
  }

  /**
   * Called when other nodes hold a higher version of this record, which this node published before it restarted. Publishes the record again
   * with an even higher version.
   */
  outrank(recordVersion: number): void {
    this.#record = { ...this.#record, recordVersion }
    this.announce()
  }

  /** Publishes immediately, or after a short delay if the previous announcement was recent. */
  announce(): void {
    if (!this.#isRunning || this.#timer) return
    const { clock, publish } = this.#needs
    const waitMs = this.#publishedMs + PUBLISH_INTERVAL_MS - clock.nowMs()
    if (waitMs <= 0) {
      publish(this.#seal())
      return
    }
    this.#timer = clock.after(waitMs, () => {
      this.#timer = undefined
      publish(this.#seal())
    })
  }

  #fit(complete: NodeRecord): NodeRecord {
    const { record, left } = fitRecord(complete, this.#needs.methodPriority ?? (() => 0))
    this.#omitted.set(left)
    return record
  }

  #seal(): SignedRecord {
    const { clock, signer } = this.#needs
    this.#publishedMs = clock.nowMs()
    // Using wall time makes versions increase across restarts without any stored state.
    const recordVersion = Math.max(this.#record.recordVersion + 1, Math.floor(clock.wallMs()))
    this.#record = { ...this.#record, recordVersion }
    return { record: this.#record, envelope: sealRecord(assertAcceptable(this.#record), signer) }
  }
}

function assertAcceptable(record: NodeRecord): Uint8Array {
  const bytes = encodeRecord(record)
  if (bytes) return bytes
  throw new NetworkError(
    'P2P_NETWORK_RECORD_INVALID',
    `The gossip record of node ${record.nodeId} is malformed, so other nodes would reject it. Check the node's labels and advertised addresses.`,
    { services: record.services.length, labels: Object.keys(record.labels).length },
  )
}
