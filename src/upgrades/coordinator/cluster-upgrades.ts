import { once } from 'node:events'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { toHex } from '../../base/binary/bytes.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { Component } from '../../base/component.ts'
import { DeployError } from '../../base/errors.ts'
import { type ControlStore, jsonValue } from '../../base/store/control-store.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { ArtifactFacts } from '../../bundles/index.ts'
import { type RolloutStatus, upgradeTarget } from '../../deploy/contract/deployment.ts'
import type { NewOperation, OperationRunner } from '../../deploy/coordinator/operations/operation-runner.ts'
import type { OperationHandlers } from '../../deploy/coordinator/operations/operation.ts'
import type { ServiceDefinition } from '../../service/index.ts'
import { PACKAGE_NAME, type Upgrade, upgradeStatus } from '../contract/upgrade.ts'
import { prepareUpgrade, type UpgradePlan, type UpgradeRequest } from '../plan/prepare-upgrade.ts'
import { UPGRADE_KEY, UpgradeRecord } from './upgrade-record.ts'
import { clusterUpgradeRules, switchRelease, type UpgradeStepNeeds, upgradeSteps } from './upgrade-steps.ts'
import { type BeginRequest, createUpgradesService } from './upgrades-service.ts'

const KEY_BYTES = 16

export interface ClusterUpgradesNeeds extends Omit<UpgradeStepNeeds, 'record'> {
  store: ControlStore
  membership: Membership
  beginOperation: OperationRunner['begin']
  artifacts: {
    get(digest: ArtifactDigest): ArtifactFacts | undefined
    /** Resolves once the release would survive the loss of this machine. */
    replicate?: ((digest: ArtifactDigest) => Promise<void>) | undefined
  }
}

/** Begins upgrades of P2P Core as operations, and reports their progress; leader only. */
export class ClusterUpgrades implements Component {
  readonly name = 'upgrades'
  /** The built-in service `upgrades`, which loads the record when it starts. */
  readonly service: ServiceDefinition
  readonly handlers: OperationHandlers
  readonly #needs: ClusterUpgradesNeeds
  readonly #record: UpgradeRecord
  readonly #beginnings = new SerialQueue()
  /** The operations may not be loaded before then. */
  readonly #started = Promise.withResolvers<void>()
  readonly #stopped = new AbortController()

  constructor(needs: ClusterUpgradesNeeds, options: { softwareVersion: string }) {
    this.#needs = { ...needs, log: needs.log.child('Upgrades') }
    const record = new UpgradeRecord(this.#needs)
    this.#record = record
    const stepNeeds = { ...this.#needs, record }
    this.handlers = {
      steps: { 'switch-release': { run: (step, context) => switchRelease(stepNeeds, step, context) } },
      rules: { 'cluster-upgrade': clusterUpgradeRules(stepNeeds) },
    }
    this.service = createUpgradesService(
      {
        load: () => record.load(),
        plan: (request) => this.#plan(request),
        begin: (request, by) => this.#started.promise.then(() => this.#beginnings.run(() => this.#begin(request, by))),
        status: () => record.latest && upgradeStatus(record.latest),
        follow: (signal) => this.#follow(signal),
        take: (report) => record.take(report),
      },
      options,
    )
  }

  async start(): Promise<void> {
    this.#started.resolve()
  }

  async stop(): Promise<void> {
    this.#stopped.abort(new Error('stopping'))
    await this.#beginnings.settled
    await this.#record.settled
  }

  /** Returns the artifact that nodes may still need to fetch. */
  artifactInUse(): ArtifactDigest | undefined {
    const { latest } = this.#record
    return latest?.state === 'running' ? latest.digest : undefined
  }

  #plan(request: UpgradeRequest): UpgradePlan {
    return prepareUpgrade(request, this.#needs.membership.members(), this.#needs.identity.nodeId)
  }

  async #begin(request: BeginRequest, by: string): Promise<RolloutStatus> {
    const { clock, random, log, artifacts, beginOperation } = this.#needs
    const { digest, version, nodejs } = request
    const current = this.#record.latest
    if (current?.state === 'running') {
      const message = `An upgrade to ${upgradeTarget(current)} is already in progress. Wait for it to finish`
      throw new DeployError('P2P_DEPLOY_BUSY', message, { version: current.version })
    }
    const facts = artifacts.get(digest)
    if (!facts) throw new DeployError('P2P_DEPLOY_ARTIFACT_UNKNOWN', `Bundle ${digest} not found. Upload it first`)
    if (facts.kind !== 'program' || facts.version !== version) {
      const message = `Bundle ${digest} contains ${facts.service} ${facts.version}, not P2P Core ${version}`
      throw new DeployError('P2P_DEPLOY_INVALID', message, { digest })
    }
    const { refusals, waves, fromVersion } = this.#plan(request)
    if (refusals.length > 0 || waves.length === 0) {
      const reasons = refusals.map(({ message }) => message).join('; ') || 'every node already runs it'
      throw new DeployError('P2P_DEPLOY_REFUSED', `Cannot upgrade to ${upgradeTarget(request)}: ${reasons}`, {
        refusals,
      })
    }
    await artifacts.replicate?.(digest)
    const upgrade: Upgrade = {
      key: toHex(random.bytes(KEY_BYTES)),
      number: (current?.number ?? 0) + 1,
      digest,
      version,
      ...(nodejs !== undefined && { nodejs }),
      fromVersion,
      waves,
      ...(request.interrupt && { interrupts: true }),
      nodes: waves.flat().map((nodeId) => ({ nodeId, state: 'waiting' })),
      state: 'running',
      by,
      startedAtMs: clock.wallMs(),
    }
    const steps = upgradeSteps(upgrade)
    const operation: NewOperation = { kind: 'cluster-upgrade', scope: 'cluster', subject: PACKAGE_NAME, by, steps }
    await beginOperation(operation, [{ type: 'put', key: UPGRADE_KEY, value: jsonValue(upgrade) }], () => {
      this.#record.remember(upgrade)
      log.info('Upgrade started', { version, nodejs, nodes: upgrade.nodes.length, by })
    })
    return upgradeStatus(upgrade)
  }

  async *#follow(callSignal: AbortSignal): AsyncGenerator<RolloutStatus, void, undefined> {
    const signal = AbortSignal.any([callSignal, this.#stopped.signal])
    const gone = once(signal, 'abort')
    while (!signal.aborted) {
      const { latest, changed } = this.#record
      if (!latest) return
      yield upgradeStatus(latest)
      if (latest.state !== 'running') return
      await Promise.race([changed, gone])
    }
  }
}
