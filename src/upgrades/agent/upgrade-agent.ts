import { z } from 'zod'
import type { Component } from '../../base/component.ts'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { NodeIdentity } from '../../base/cluster/identity.ts'
import { leaderOf, leadershipOf } from '../../base/cluster/leader.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Membership, NodeRecord } from '../../base/cluster/member.ts'
import type { Random } from '../../base/random.ts'
import { abortAfter, type Clock, type Timer } from '../../base/time.ts'
import { downgradeRefusal, isBelowFloor } from '../../base/version-floor.ts'
import {
  type Caller,
  defineService,
  method,
  type ServiceDefinition,
  requireLeader,
  contextOfNode,
} from '../../service/index.ts'
import type { UnpackedBundle } from '../../bundles/index.ts'
import { Delivery } from '../../deploy/delivery.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { ReleaseControl } from './release-control.ts'
import { confirmPointer, type ReleaseVersion, rolledBack, switchedTo } from './release-pointer.ts'
import { ServiceWatch, type ServiceWatchNeeds } from './service-watch.ts'
import { type ReleaseReport, UPGRADE_AGENT_SERVICE, UPGRADES_SERVICE } from '../contract/upgrade.ts'

/** A new release is confirmed after it has been ready for this long without failing. */
const HEALTHY_MS = 5_000
/** Maximum time without progress while fetching and unpacking, chosen to fit within the coordinator's deadline. */
const FETCH_MS_MAX = 8 * 60 * 1_000
/** Interval between reports during a download. Each report restarts the coordinator's deadline. */
const PROGRESS_INTERVAL_MS = 60_000
const REPORT_TIMEOUT_MS = 10_000
/** Maximum length of a failure reason, which is sent and stored. */
const REASON_CHARACTERS_MAX = 500

export interface UpgradeAgentNeeds extends Pick<ServiceWatchNeeds, 'store' | 'services'> {
  clock: Clock
  random: Random
  log: Logger
  membership: Membership
  calls: Caller
  control: ReleaseControl
  /** Unpacked releases on this node's disk. */
  programs: {
    unpacked(digest: ArtifactDigest, signal: AbortSignal, onProgress: () => void): Promise<UnpackedBundle>
    keepOnly(required: () => ReadonlySet<ArtifactDigest>): Promise<void>
  }
}

interface UpgradeRequest extends ReleaseVersion {
  upgrade: string
}

/** Switches this node to another release at a coordinator's request and reports the result. */
export class UpgradeAgent implements Component {
  readonly name = 'program-agent'
  /** The built-in service `program`. */
  readonly service: ServiceDefinition
  readonly #needs: UpgradeAgentNeeds
  readonly #identity: NodeIdentity
  readonly #version: string
  readonly #log: Logger
  readonly #reports: Delivery
  readonly #watch: ServiceWatch
  readonly #stopped = new AbortController()
  readonly #unsubscribe: (() => void)[] = []
  #leadership: string | undefined
  /** The current upgrade request. A request that failed without a rollback stays here, together with the reason. */
  #request: (UpgradeRequest & { failure?: string }) | undefined
  #work: Promise<void> = Promise.resolve()
  #isReady = false
  #confirming: Timer | undefined

  constructor(
    needs: UpgradeAgentNeeds,
    { identity, softwareVersion }: { identity: NodeIdentity; softwareVersion: string },
  ) {
    this.#needs = needs
    this.#identity = identity
    this.#version = softwareVersion
    this.#log = needs.log.child('Program')
    this.#reports = new Delivery({
      clock: needs.clock,
      random: needs.random,
      deliver: (signal) => this.#sendReport(signal),
      onFailure: (reason) => this.#log.warning('Failed to send upgrade status to a coordinator', { reason }),
    })
    this.#watch = new ServiceWatch({
      ...needs,
      log: this.#log,
      onChange: () => this.#reports.request(),
      onFailure: (reason) => {
        this.#work = this.#work.then(() => this.#rollBack(reason))
      },
    })
    this.service = this.#define()
  }

  async start(_signal?: AbortSignal): Promise<void> {
    const pointer = this.#needs.control.pointer()
    await this.#watch.load(pointer?.isConfirmed ? undefined : pointer?.upgrade)
    this.#unsubscribe.push(this.#needs.membership.onChange(() => this.#membersChanged()))
    this.#membersChanged()
  }

  async stop(): Promise<void> {
    this.#stopped.abort(new DeployError('P2P_ARTIFACT_UNAVAILABLE', 'The node is stopping'))
    for (const unsubscribe of this.#unsubscribe.splice(0)) unsubscribe()
    this.#confirming?.cancel()
    await this.#watch.stop()
    await this.#work
    await this.#reports.stop()
  }

  /** Call this once the node is serving requests. A new release cannot be confirmed as healthy before then. */
  ready(): void {
    this.#isReady = true
    const { failed } = this.#needs.control.pointer() ?? {}
    if (failed) this.#log.error('Node upgrade failed', { version: failed.version, reason: failed.reason })
    this.#considerConfirming()
  }

  #define(): ServiceDefinition {
    return defineService({
      name: UPGRADE_AGENT_SERVICE,
      version: this.#version,
      description: 'Manages the P2P Core release that this node runs',
      methods: {
        switch: method({
          description: 'Fetches another P2P Core release and restarts into it; called by coordinators',
          public: true,
          requiredRole: 'admin',
          params: z.strictObject({
            upgrade: z.string().min(1).max(64),
            digest: z.string().regex(/^[0-9a-f]{64}$/),
            version: z.string().max(64),
          }),
          handler: (request, { caller }) => {
            requireLeader(caller, `${UPGRADE_AGENT_SERVICE}/switch`, UPGRADES_SERVICE, this.#needs.membership)
            this.#accept(request)
            return {}
          },
        }),
        get_program: method({
          description: 'Returns the current and previous versions and the result of the last upgrade',
          public: true,
          requiredRole: 'viewer',
          params: z.strictObject({}),
          handler: () => {
            const { control } = this.#needs
            const { current, previous, isConfirmed } = control.pointer() ?? {}
            const kept = this.#needs.services().states.filter(({ isKept }) => isKept)
            return {
              version: this.#version,
              installed_version: control.installed,
              digest: current?.digest,
              previous_version: previous?.version,
              is_confirmed: isConfirmed ?? true,
              upgrade: this.#report().upgrade,
              kept_services: kept.map(({ name }) => name),
              kept_programs: kept.filter(({ kind }) => kind === 'exec').map(({ name }) => name),
            }
          },
        }),
      },
    })
  }

  /** Accepts an upgrade request. Idempotent, because a restarted coordinator may send the same request again. */
  #accept(request: UpgradeRequest): void {
    const isKnown = this.#request?.upgrade === request.upgrade && this.#request.failure === undefined
    if (isKnown || this.#needs.control.pointer()?.upgrade === request.upgrade) return
    // A leader of 3.20 allows any downgrade.
    if (isBelowFloor(request.version)) throw new DeployError('P2P_DEPLOY_REFUSED', downgradeRefusal(request.version))
    this.#needs.control.requireReplaceable()
    if (this.#request && this.#request.failure === undefined) {
      throw new DeployError('P2P_DEPLOY_BUSY', `The node is already upgrading to ${this.#request.version}`)
    }
    if (this.#isWatching) throw new DeployError('P2P_DEPLOY_BUSY', 'Its services are still recovering from an upgrade')
    this.#request = request
    this.#work = this.#execute(request)
  }

  /** Executes an upgrade request. Never rejects. */
  async #execute(request: UpgradeRequest): Promise<void> {
    this.#log.info('Switching release', { version: request.version, digest: request.digest })
    this.#reports.request()
    const late = (): Error =>
      new DeployError(
        'P2P_ARTIFACT_UNAVAILABLE',
        `download timed out after ${FETCH_MS_MAX / 60_000} min without progress`,
      )
    try {
      const limits = { signal: this.#stopped.signal, late }
      await abortAfter(this.#needs.clock, FETCH_MS_MAX, limits, (signal, onProgress) =>
        this.#switch(request, signal, onProgress),
      )
    } catch (error) {
      if (this.#stopped.signal.aborted) return
      this.#request = { ...request, failure: messageOf(error).slice(0, REASON_CHARACTERS_MAX) }
      this.#log.error('Failed to switch release', { version: request.version, reason: messageOf(error) })
    }
    this.#reports.request()
  }

  async #switch(request: UpgradeRequest, signal: AbortSignal, onProgress: () => void): Promise<void> {
    const { clock, control, membership, programs } = this.#needs
    let reportedMs = clock.nowMs()
    const { folder, manifest } = await programs.unpacked(request.digest, signal, () => {
      onProgress()
      if (clock.nowMs() - reportedMs < PROGRESS_INTERVAL_MS) return
      reportedMs = clock.nowMs()
      this.#reports.request()
    })
    if (manifest.kind !== 'program' || manifest.version !== request.version) {
      const what = `${manifest.service} ${manifest.version} of kind ${manifest.kind}`
      throw new DeployError('P2P_BUNDLE_INVALID', `The bundle contains ${what}, not P2P Core ${request.version}`)
    }
    await control.prepare(folder)
    const { upgrade, digest, version } = request
    const problem = await control.problemOfStarting({ digest, version })
    if (problem !== undefined)
      throw new DeployError('P2P_DEPLOY_REFUSED', `The node refused to upgrade, and nothing was changed: ${problem}`)
    await this.#watch.prepare(upgrade)
    signal.throwIfAborted()
    const { installed, running } = control
    const hadCompany = this.#hasPeers(membership)
    control.save(switchedTo({ digest, version }, { installed, upgrade, running, hadCompany }))
    control.restart(`upgrading to version ${version}`)
  }

  #report(): ReleaseReport {
    const report = { nodeId: this.#identity.nodeId, version: this.#version }
    const pointer = this.#needs.control.pointer()
    const request = this.#request
    if (request && (request.upgrade !== pointer?.upgrade || request.failure !== undefined)) {
      const { upgrade: key, failure } = request
      const upgrade = failure === undefined ? { key, state: 'fetching' } : { key, state: 'failed', reason: failure }
      return { ...report, upgrade: upgrade as NonNullable<ReleaseReport['upgrade']> }
    }
    if (!pointer) return report
    const { upgrade: key, failed, isConfirmed, current } = pointer
    if (failed) return { ...report, upgrade: { key, state: 'returned', reason: failed.reason } }
    if (isConfirmed && !this.#isWatching) return { ...report, upgrade: { key, state: 'done' } }
    const isRunning = current?.digest === this.#needs.control.running?.digest
    const { reason } = this.#watch
    return { ...report, upgrade: { key, state: isRunning ? 'watching' : 'starting', ...(reason && { reason }) } }
  }

  /** Whether this node runs a new release whose services have not recovered yet. The next node is not upgraded meanwhile. */
  get #isWatching(): boolean {
    const { control } = this.#needs
    const pointer = control.pointer()
    if (!pointer || pointer.failed || pointer.current?.digest !== control.running?.digest) return false
    return this.#watch.isPending(pointer.upgrade)
  }

  async #sendReport(signal: AbortSignal): Promise<void> {
    const { calls } = this.#needs
    const { nodeId, version, upgrade } = this.#report()
    const params = { node_id: nodeId, version, ...(upgrade && { upgrade }) }
    const context = contextOfNode(this.#needs, this.#identity, UPGRADE_AGENT_SERVICE, REPORT_TIMEOUT_MS, signal)
    const leader = this.#leader()
    if (leader) await calls.call(`${UPGRADES_SERVICE}/report`, params, context, leader.nodeId)
  }

  /** Returns the leader's record once it lists the service that takes the reports. */
  #leader(): NodeRecord | undefined {
    const record = leaderOf(this.#needs.membership)?.record
    return record?.services.some(({ name }) => name === UPGRADES_SERVICE) ? record : undefined
  }

  #membersChanged(): void {
    this.#considerConfirming()
    const leader = this.#leader()
    const leadership = leader && leadershipOf(leader)
    if (leadership === this.#leadership) return
    this.#leadership = leadership
    this.#reports.request()
  }

  /** Confirms the new release once it is healthy. If other members were reachable before the upgrade, at least one must be reachable now. */
  #considerConfirming(): void {
    const { control, membership, clock } = this.#needs
    if (this.#isReady && this.#isWatching) this.#watch.begin()
    if (!this.#isReady || this.#confirming) return
    const pointer = control.pointer()
    if (!pointer || pointer.isConfirmed || pointer.current?.digest !== control.running?.digest) return
    if (pointer.hadCompany && !this.#hasPeers(membership)) return
    this.#confirming = clock.after(HEALTHY_MS, () => this.#confirm())
    this.#reports.request()
  }

  /** Never rejects. If the previous release could not start, the new one stays, because the node's other services need a node process. */
  async #rollBack(reason: string): Promise<void> {
    const { control } = this.#needs
    const problem = await control.problemOfStarting(control.pointer()?.previous ?? null)
    const pointer = control.pointer()
    if (!pointer?.current || this.#stopped.signal.aborted) return
    if (problem !== undefined) {
      this.#log.error('Services did not recover after the upgrade, and the node cannot roll back', { reason, problem })
      const failure = `Still running ${this.#version}, because the rollback was refused: ${problem}. Fix that, then downgrade with p2p upgrade --force. The upgrade failed because ${reason}`
      this.#request = { ...pointer.current, upgrade: pointer.upgrade, failure: failure.slice(0, REASON_CHARACTERS_MAX) }
      this.#watch.end()
      this.#reports.request()
      return
    }
    this.#log.error('Services did not recover after the upgrade; rolling back', { version: this.#version, reason })
    this.#confirming?.cancel()
    try {
      control.save(rolledBack(pointer, pointer.previous, reason))
    } catch (error) {
      // The node never reports success, so the upgrade fails at the coordinator's deadline.
      this.#log.error('Failed to roll back', { reason: messageOf(error) })
      return
    }
    control.restart(`rolling back from version ${this.#version}`)
  }

  #confirm(): void {
    const { control, programs } = this.#needs
    const pointer = control.pointer()
    if (!pointer) return
    try {
      control.save(confirmPointer(pointer))
    } catch (error) {
      // Only log the error. The release stays unconfirmed and will be rolled back. That is safer than continuing to run it when the
      // confirmation cannot be stored.
      this.#log.error('Failed to confirm release', { reason: messageOf(error) })
      return
    }
    this.#log.info('Release confirmed healthy', { version: this.#version })
    this.#reports.request()
    const retained = new Set(
      [pointer.current, pointer.previous].flatMap((program) => (program ? [program.digest] : [])),
    )
    this.#work = this.#work
      .then(() => programs.keepOnly(() => retained))
      .catch((error: unknown) => this.#log.warning('Failed to remove old releases', { reason: messageOf(error) }))
  }

  #hasPeers(membership: Membership): boolean {
    const { nodeId } = this.#identity
    return membership.members().some(({ record, status }) => record.nodeId !== nodeId && status === 'alive')
  }
}
