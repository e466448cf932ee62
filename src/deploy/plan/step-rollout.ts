import { AWAITS_HEALTH_CHECK, deadlineAdvice } from '../../base/services/start-advice.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { AssignmentReport } from '../model.ts'
import type { RolloutState } from '../contract/deployment.ts'
import { type DatabaseEvidence, databaseToFree, type RolloutFailure, withConnectionAdvice } from './free-connections.ts'
import { type InstanceHealth, healthOf, healthyCount, mayRetry, restartCount } from './instance-health.ts'
import {
  beginReleaseCommand,
  isReleaseCommandActive,
  releaseCommandDueMs,
  type ReleaseCommandInput,
  releaseCommandText,
  stepReleaseCommand,
} from './release-command-run.ts'
import { type Rollout, type RolloutNode, startsAlone, waitingNode } from './rollout.ts'
import { mergePages, type NodePageReport } from '../../base/services/pages.ts'

/** Maximum number of nodes that fetch the bundle of a first deployment at the same time. */
const FIRST_FETCHES_MAX = 12
/** A slow or stuck download stops holding up other nodes after this long. */
const FETCH_SLOT_MS = 10_000
/** Maximum time for a node to accept its plan and fetch the artifact without any progress. */
const FETCH_MS_MAX = 15 * 60_000
/** Maximum time that a rollout waits for the service's dependencies. */
const HELD_MS_MAX = 10 * 60_000
/** Maximum time that the nodes which have stopped a service first wait for the others. */
const STOP_MS_MAX = 3 * 60_000
/** A release command has its connection by then, so a version that was stopped for it can serve again. */
const RESUME_AFTER_MS = 15_000
/** Every program fails its first health checks. Their errors are shown only once a start takes longer than this. */
const USUAL_START_MS = 10_000

export interface RolloutInput extends ReleaseCommandInput {
  service: string
  databases: DatabaseEvidence | undefined
  /** Time since the previous step. */
  elapsedMs: number
  wallMs: number
  /** The deadline passes this many times more slowly, and a first deployment starts on fewer nodes at a time. */
  slowdown: number
  /** Number of instances that each node should have. */
  target: ReadonlyMap<NodeId, number>
  wanted: number
  /** Reasons why some desired instances cannot be placed. */
  problems: readonly string[]
  /** Whether the node is alive and not suspected. */
  isUp(nodeId: NodeId): boolean
  /** Whether the node does not count as up because of its container engine. */
  awaitsEngine(nodeId: NodeId): boolean
  /** Whether the node has been offline for longer than the grace period. Only a service with data stays assigned to such a node. */
  isGone(nodeId: NodeId): boolean
  /** Set if the other nodes are updated although one is gone. A bucket could otherwise not even get a new key. */
  continuesWithoutGone?: boolean
  report(nodeId: NodeId): AssignmentReport | undefined
  /** Returns why the node did not accept its latest plan. */
  planFailure(nodeId: NodeId): string | undefined
  /** Why the service cannot start yet; undefined if it can. */
  heldBy: string | undefined
}

export interface RolloutStep {
  rollout: Rollout
  /** Time until the next step is due, even without a new report. */
  nextMs: number | undefined
}

/** Advances a rollout. Reports and elapsed time determine which nodes get the new generation and whether the rollout succeeds. */
export function stepRollout(before: Rollout, input: RolloutInput): RolloutStep {
  if (before.state !== 'running') return { rollout: before, nextMs: undefined }
  const rollout = structuredClone(before)
  const nextMs = new Step(rollout, input).run()
  return { rollout, nextMs }
}

/** Cancels a rollout at a user's request. It is rolled back as if it had failed, but the same version may be tried again. */
export function cancelRollout(rollout: Rollout, reason: string, wallMs: number): Rollout {
  if (rollout.state !== 'running' || rollout.isReturning) return rollout
  const cancelled = structuredClone(rollout)
  // With no generation to roll back to, the service is stopped rather than left partly deployed.
  rollBack(cancelled, reason, cancelled.from === undefined, wallMs)
  return cancelled
}

function rollBack(rollout: Rollout, reason: string, isBad: boolean, wallMs: number): void {
  rollout.reason = reason
  // Without an earlier generation, a version whose release command has not succeeded must stay stopped.
  const lacksReleaseCommand = rollout.release !== undefined && rollout.release.state !== 'succeeded'
  rollout.isBad = isBad || lacksReleaseCommand
  delete rollout.heldMs
  if (isReleaseCommandActive(rollout.release))
    rollout.release = { ...rollout.release, state: 'failed', reason: 'was cancelled' }
  if (rollout.from === undefined) end(rollout, 'failed', wallMs)
  else rollout.isReturning = true
}

function end(rollout: Rollout, state: RolloutState, wallMs: number): void {
  rollout.state = state
  rollout.endedAtMs = wallMs
}

class Step {
  readonly #rollout: Rollout
  readonly #input: RolloutInput
  /** Set if a failure cannot be judged yet. The databases' response causes the next step. */
  #awaitsDatabases = false

  constructor(rollout: Rollout, input: RolloutInput) {
    this.#rollout = rollout
    this.#input = input
  }

  run(): number | undefined {
    const { target, wanted } = this.#input
    const rollout = this.#rollout
    const known = new Map(rollout.nodes.map((node) => [node.nodeId, node]))
    rollout.nodes = [...target.keys()].sort().map((nodeId) => known.get(nodeId) ?? waitingNode(nodeId, undefined))
    rollout.wanted = wanted
    if (rollout.isReturning) this.#advanceRollback()
    else this.#advance()
    rollout.done = rollout.nodes.reduce((sum, node) => sum + this.#doneOn(node), 0)
    return this.#nextMs()
  }

  #advance(): void {
    const rollout = this.#rollout
    if (this.#isHeld()) return
    if (this.#mustStopForReleaseCommand()) this.#stopPrevious(undefined)
    if (this.#awaitsStop() || this.#awaitsReleaseCommand()) return
    const failure = this.#watch()
    if (failure !== undefined) {
      // If no process was restarted, the failure cannot be blamed on the new version.
      this.#fail({ reason: failure }, !this.#isInPlace)
      return
    }
    const pages = mergePages(rollout.nodes.flatMap((node) => this.#pagesOn(node) ?? []))
    if (pages) rollout.pages = pages
    if (this.#awaitsFirstInstance()) return
    const { update } = rollout
    const nodes = this.#awaited
    const done = nodes.filter((node) => this.#isNew(node) && node.state === 'done').length
    if (update.kind === 'canary' && done >= Math.min(update.nodes, nodes.length)) rollout.hasCanaryPassed = true
    if (done === nodes.length) {
      end(rollout, 'succeeded', this.#input.wallMs)
      if (this.#input.problems.length > 0) rollout.reason = this.#input.problems.join(' ')
      return
    }
    if (rollout.from === undefined && update.kind !== 'all-at-once') this.#assignFirst()
    else if (this.#isAtOnce) {
      for (const node of rollout.nodes) if (!this.#isNew(node)) this.#assign(node, rollout.to)
    } else {
      this.#assignNextBatch()
      this.#coverLost()
      const silent = nodes.find(({ nodeId }) => !this.#input.isUp(nodeId))
      const isBusy = nodes.some((node) => this.#isNew(node) && node.state !== 'done' && this.#input.isUp(node.nodeId))
      if (!silent || isBusy) return
      const subject = this.#input.awaitsEngine(silent.nodeId) ? 'whose container engine' : 'which'
      rollout.reason = `waiting for ${silent.nodeId}, ${subject} is not responding`
    }
  }

  /** Whether the rollout is blocked because no node is eligible or a dependency is missing. */
  #isHeld(): boolean {
    const rollout = this.#rollout
    const { problems, heldBy, elapsedMs, wallMs } = this.#input
    const hasPlace = this.#awaited.length > 0 || problems.length === 0
    if (hasPlace && (heldBy === undefined || rollout.nodes.some((node) => this.#isNew(node)))) {
      delete rollout.heldMs
      delete rollout.reason
      return false
    }
    rollout.heldMs = rollout.heldMs === undefined ? 0 : rollout.heldMs + elapsedMs
    rollout.reason = hasPlace ? heldBy : problems.join(' ')
    if (rollout.heldMs >= this.#heldMsMax()) rollBack(rollout, rollout.reason ?? 'no node can run it', false, wallMs)
    return true
  }

  /** The previous version keeps serving for as long as no node could run the command. */
  #mustStopForReleaseCommand(): boolean {
    const { stopsForRelease, stopFirst, release, from, nodes } = this.#rollout
    if (!stopsForRelease || stopFirst || from === undefined || !isReleaseCommandActive(release)) return false

    const isRunning = nodes.some(({ generation }) => generation !== undefined)
    return isRunning && (release.nodeId !== undefined || 'nodeId' in this.#input.releaseCommandNode())
  }

  /** Advances the release command. @returns whether it has not succeeded */
  #awaitsReleaseCommand(): boolean {
    const rollout = this.#rollout
    if (!isReleaseCommandActive(rollout.release)) return false
    const before = rollout.release
    const release = stepReleaseCommand(before, this.#input)
    rollout.release = release

    // A command may ignore that its statement was cancelled, and exit with 0.
    const blocked = this.#input.databases?.blockedReleaseCommand
    const isStopped = blocked?.id === release.id && !(blocked.isCleaningUp && release.state === 'running')
    if (release.state === 'succeeded' && !isStopped) return false

    if (isStopped) {
      rollout.release = { ...release, state: 'failed', reason: blocked.reason }
      rollBack(rollout, releaseCommandText(rollout.release), true, this.#input.wallMs)
    } else if (release.state === 'failed') {
      this.#fail({ reason: releaseCommandText(release), releaseCommandOutput: release.output?.lines ?? [] }, true)
      if (this.#awaitsDatabases) rollout.release = before
    } else {
      rollout.reason = releaseCommandText(release)
      if (rollout.stopFirst?.database !== undefined && release.pendingMs >= RESUME_AFTER_MS)
        rollout.stopFirst.isResumed = true
      this.#coverLost()
    }
    return true
  }

  /** Rolls back, unless the new version has only lacked the connections that the previous one holds. */
  #fail(failure: RolloutFailure, isBad: boolean): void {
    const rollout = this.#rollout
    const { service, databases, wallMs } = this.#input
    const { connections = [] } = databases ?? {}
    const instances = rollout.nodes.flatMap(({ nodeId }) => this.#input.report(nodeId)?.instances ?? [])
    const isPreviousRunning = instances.some(({ generation }) => generation === rollout.fromProcess)
    const mayStop = !rollout.stopFirst || (rollout.stopFirst.isResumed && rollout.release?.state === 'succeeded')
    if (!mayStop || !isBad || !isPreviousRunning) return rollBack(rollout, failure.reason, isBad, wallMs)

    if (connections === 'pending') {
      this.#awaitsDatabases = true
      return
    }

    const database = databaseToFree(failure, connections)
    if (database === undefined) rollBack(rollout, withConnectionAdvice(failure, service, connections), isBad, wallMs)
    else this.#stopPrevious(database)
  }

  #stopPrevious(database: string | undefined): void {
    const rollout = this.#rollout
    const { to, from, fromProcess, release, nodes } = rollout
    const reported = nodes.map(({ nodeId }) => this.#input.report(nodeId)?.pages)
    rollout.stopFirst = { database, waitMs: 0, pages: reported.find((pages) => pages?.generation === fromProcess) }
    rollout.reason = stoppingText(database)
    rollout.nodes = nodes.map(({ nodeId }) => ({ ...waitingNode(nodeId, from), isTouched: true }))

    if (release?.state === 'failed')
      rollout.release = beginReleaseCommand({ generation: to, releaseTimeoutMs: release.timeoutMs }, this.#input.wallMs)
  }

  /** Whether instances that must stop first are still there. */
  #awaitsStop(): boolean {
    const rollout = this.#rollout
    const { stopFirst, nodes } = rollout
    if (stopFirst?.waitMs === undefined) return false

    const hasStopped = ({ nodeId, generation }: RolloutNode): boolean => {
      if (generation === undefined || !this.#input.isUp(nodeId)) return true
      const report = this.#input.report(nodeId)
      return report?.generation === generation && report.instances.length === 0 && !report.finishing
    }
    if (nodes.every(hasStopped)) {
      delete stopFirst.waitMs
      return false
    }

    stopFirst.waitMs += this.#input.elapsedMs
    rollout.reason = stoppingText(stopFirst.database)
    const limitMs = stopFirst.database === undefined ? FETCH_MS_MAX : STOP_MS_MAX
    if (stopFirst.waitMs >= limitMs)
      rollBack(rollout, `the previous instances did not exit within ${seconds(limitMs)}`, false, this.#input.wallMs)
    return true
  }

  #heldMsMax(): number {
    return this.#input.problems.length > 0 && this.#awaited.length === 0 ? this.#rollout.deadlineMs : HELD_MS_MAX
  }

  /**
   * Checks every node that has the new generation.
   * @returns a description of the failure that names the node, or undefined if no node has failed
   */
  #watch(): string | undefined {
    for (const node of this.#rollout.nodes) {
      if (!this.#isNew(node)) continue
      const failure = this.#check(node)
      if (failure === undefined) continue
      node.state = 'failed'
      node.reason = failure
      return `${node.nodeId}: ${failure}`
    }
    return undefined
  }

  #check(node: RolloutNode): string | undefined {
    const { deadlineMs, toProcess, to } = this.#rollout
    const report = this.#input.report(node.nodeId)
    const restarts = restartCount(report, toProcess)
    if (!this.#isInPlace && restarts > node.restartsBefore && mayRetry(report, toProcess)) {
      // The restarted instance has to stay healthy for the whole period, even if no report showed it down.
      node.restartsBefore = restarts
      node.state = 'starting'
      node.wasHealthy = false
    }
    const health = this.#observe(node, to, toProcess, this.#isInPlace ? undefined : node.restartsBefore)
    if (!health) return undefined
    switch (health.kind) {
      case 'good':
        node.wasHealthy = true
        node.state = node.healthyForMs >= this.#healthyMs(node) && !this.#awaitsPages(node) ? 'done' : 'watching'
        if (this.#awaitsPages(node)) node.reason = 'checking its pages'
        return undefined
      case 'fetching':
        node.state = 'fetching'
        if (node.fetchingMs < FETCH_MS_MAX) return undefined
        return `it did not receive its plan and artifact within ${seconds(FETCH_MS_MAX)}${reasonSuffix(health.reason)}`
      case 'stopping':
        node.state = 'starting'
        if (node.fetchingMs < FETCH_MS_MAX) return undefined
        return `the previous instance did not exit within ${seconds(FETCH_MS_MAX)}`
      case 'bad':
        if (health.isFinal || (node.wasHealthy && !this.#isInPlace)) return health.reason
        break
      case 'starting':
        break
    }
    node.state = 'starting'
    delete node.isUnchanged
    if (node.pendingMs < deadlineMs) return undefined
    // A longer deadline would not help an instance that started in time but fails its health check.
    const reason = health.reason ?? node.startReason
    const remedy = health.kind === 'starting' ? deadlineAdvice(reason) : ''
    return `not healthy after ${seconds(deadlineMs)}${reasonSuffix(reason)}${remedy}`
  }

  /** Updates the node's timers. @returns undefined while the node is offline */
  #observe(
    node: RolloutNode,
    generation: number,
    processGeneration: number,
    restartsMax: number | undefined,
  ): InstanceHealth | undefined {
    if (!this.#input.isUp(node.nodeId)) {
      node.isAway = true
      node.healthyForMs = 0
      node.reason = `${this.#input.awaitsEngine(node.nodeId) ? 'its container engine' : 'it'} is not responding`
      if (node.state === 'done' || node.state === 'watching' || node.state === 'returned') node.state = 'starting'
      return undefined
    }
    const elapsedMs = node.isAway ? 0 : this.#input.elapsedMs
    node.isAway = false
    const instances = startsAlone(this.#rollout) ? 1 : (this.#input.target.get(node.nodeId) ?? 0)
    const desired = { generation, processGeneration, instances }
    const health = healthOf(this.#input.report(node.nodeId), desired, this.#input.planFailure(node.nodeId), restartsMax)
    // Steps are triggered by reports and may be a minute apart, so the elapsed time is attributed to the node's previous state.
    const isWatched = node.state === 'watching' || node.state === 'done'
    node.healthyForMs = health.kind === 'good' && isWatched ? node.healthyForMs + elapsedMs : 0
    if (health.kind === 'fetching' || node.state === 'fetching' || node.isStopping) node.fetchingMs += elapsedMs
    else if (health.kind !== 'good' && !isWatched) node.pendingMs += elapsedMs / this.#input.slowdown
    const { fetchedBytes = 0 } = this.#input.report(node.nodeId) ?? {}
    if (fetchedBytes > (node.fetchedBytes ?? 0)) {
      node.fetchedBytes = fetchedBytes
      node.fetchingMs = 0
    }
    if (health.kind === 'stopping') node.isStopping = true
    else delete node.isStopping
    if (health.kind === 'good' || health.reason === undefined || isUsualWait(node, health.reason)) delete node.reason
    else node.reason = health.reason
    if (health.kind === 'starting' && health.reason !== undefined) node.startReason = health.reason
    else if (health.kind === 'good' || health.kind === 'fetching') delete node.startReason
    return health
  }

  /** Starts one instance of a new service. @returns whether the others must still wait for it */
  #awaitsFirstInstance(): boolean {
    const rollout = this.#rollout
    const { aloneMs, nodes, release, to } = rollout
    if (aloneMs === undefined) return false
    const online = nodes.filter(({ nodeId }) => this.#input.isUp(nodeId))
    const begun = online.filter((node) => this.#isNew(node))
    const isProven = begun.some((node) => node.wasHealthy && node.healthyForMs >= aloneMs && !this.#awaitsPages(node))
    if (isProven || this.#awaited.length === 0) {
      delete rollout.aloneMs
      // Further instances on the same node get a deadline of their own.
      for (const node of nodes)
        if (this.#isNew(node) && (this.#input.target.get(node.nodeId) ?? 0) > 1) this.#assign(node, to)
      return false
    }
    const first = online.find(({ nodeId }) => nodeId === release?.nodeId) ?? online[0]
    if (first && begun.length === 0) this.#assign(first, to)
    return true
  }

  #pagesOn({ nodeId }: RolloutNode): NodePageReport | undefined {
    const { pages } = this.#input.report(nodeId) ?? {}
    return pages?.generation === this.#rollout.toProcess ? pages : undefined
  }

  #awaitsPages(node: RolloutNode): boolean {
    return !this.#rollout.isRollback && this.#pagesOn(node)?.isChecking === true
  }

  /** The remaining nodes of a first deployment do not wait for each other, but their downloads are limited. Later nodes then get the bundle from earlier ones. */
  #assignFirst(): void {
    const { nodes, to } = this.#rollout
    let slots = Math.floor(FIRST_FETCHES_MAX / this.#input.slowdown) - nodes.filter(holdsFetchSlot).length
    for (const node of nodes) {
      if (!this.#isNew(node) && (!this.#input.isUp(node.nodeId) || slots-- > 0)) this.#assign(node, to)
    }
  }

  #assignNextBatch(): void {
    const { update, to } = this.#rollout
    const nodes = this.#input.continuesWithoutGone ? this.#awaited : this.#rollout.nodes
    if (update.kind === 'all-at-once') return
    const isCanary = update.kind === 'canary' && !this.#rollout.hasCanaryPassed
    const updated = nodes.filter((node) => this.#isNew(node))
    const busy = updated.filter(({ state }) => state !== 'done').length
    const width = isCanary ? update.nodes : Math.max(update.batch, this.#grownWidth(updated.length - busy))
    const waiting = nodes.filter((node) => !this.#isNew(node))
    const down = waiting.filter((node) => node.generation !== undefined && !this.#serves(node)).length
    let slots = isCanary ? width - updated.length : width - busy
    // A node that is still serving is updated only if no more than one batch of nodes would then be out of service.
    let spare = width - busy - down
    for (const node of waiting.sort((a, b) => this.#turn(a) - this.#turn(b))) {
      if (slots <= 0) return
      if (!this.#input.isUp(node.nodeId) || this.#isUnknown(node)) continue
      if (this.#serves(node)) {
        if (spare <= 0) continue
        spare--
      }
      this.#assign(node, to)
      slots--
    }
  }

  /** Each updated node allows one more at a time, so the batches double, until they would hold more than a quarter of the instances. */
  #grownWidth(doneCount: number): number {
    if (!this.#rollout.growsBatches) return 0
    const counts = [...this.#input.target.values()]
    const total = counts.reduce((sum, count) => sum + count, 0)
    return Math.min(doneCount + 1, Math.floor(total / 4 / Math.max(1, ...counts)))
  }

  /** Replaces nodes that were lost during the rollout. Each replacement runs the old generation until the rollout reaches it. */
  #coverLost(): void {
    const { from, nodes, coveredNodes } = this.#rollout
    if (from === undefined) return
    let covered = nodes.filter(({ generation }) => generation !== undefined).length
    for (const node of nodes) {
      if (covered >= coveredNodes) return
      if (node.generation !== undefined) continue
      node.generation = from
      covered++
    }
  }

  #advanceRollback(): void {
    const rollout = this.#rollout
    const from = rollout.from as number
    for (const node of rollout.nodes) if (node.generation !== from) this.#assign(node, from)
    const touched = this.#awaited.filter(({ isTouched }) => isTouched)
    for (const node of touched) {
      const { reason } = node
      const health = this.#observe(node, from, rollout.fromProcess as number, undefined)
      // The failure reason is more useful than the progress of the rollback.
      if (reason !== undefined) node.reason = reason
      if (!health) continue
      if (health.kind === 'good') {
        node.state = 'returned'
      } else if (node.pendingMs >= rollout.deadlineMs || node.fetchingMs >= FETCH_MS_MAX) {
        node.state = 'failed'
        rollout.reason = `${rollout.reason}; the rollback to version ${rollout.fromVersion} also failed on ${node.nodeId}${reasonSuffix(health.reason)}`
        end(rollout, 'failed', this.#input.wallMs)
        return
      }
    }
    if (touched.every(({ state }) => state === 'returned')) end(rollout, 'rolled-back', this.#input.wallMs)
  }

  #assign(node: RolloutNode, generation: number): void {
    node.generation = generation
    node.isTouched = true
    if (node.state !== 'failed') node.state = 'starting'
    node.wasHealthy = false
    node.pendingMs = 0
    node.fetchingMs = 0
    delete node.fetchedBytes
    node.healthyForMs = 0

    const report = this.#input.report(node.nodeId)
    const { toProcess } = this.#rollout
    const isComplete = healthyCount(report, toProcess) >= (this.#input.target.get(node.nodeId) ?? 0)
    node.restartsBefore = restartCount(report, toProcess)
    if (this.#isInPlace && isComplete) node.isUnchanged = true
  }

  /**
   * Nodes that the rollout waits for. Nodes that have been offline beyond the grace period are excluded; they receive the final generation
   * when they return.
   */
  get #awaited(): RolloutNode[] {
    return this.#rollout.nodes.filter(({ nodeId }) => !this.#input.isGone(nodeId))
  }

  #isNew({ generation }: RolloutNode): boolean {
    return generation === this.#rollout.to
  }

  /** Whether the change can be applied without restarting any process. */
  get #isInPlace(): boolean {
    return this.#rollout.toProcess === this.#rollout.fromProcess
  }

  /** Whether all nodes may change at once, either by request or because nothing would be interrupted. */
  get #isAtOnce(): boolean {
    const { update, from, stopFirst } = this.#rollout
    return update.kind === 'all-at-once' || from === undefined || stopFirst !== undefined || this.#isInPlace
  }

  #healthyMs({ isUnchanged }: RolloutNode): number {
    if (isUnchanged) return 0

    const { update, healthyMs, hasCanaryPassed } = this.#rollout
    const isWatched = update.kind === 'canary' && !hasCanaryPassed && !this.#isAtOnce
    return isWatched ? Math.max(healthyMs, update.watchMs) : healthyMs
  }

  #serves(node: RolloutNode): boolean {
    const input = this.#input
    if (node.generation === undefined || !input.isUp(node.nodeId)) return false
    return healthyCount(input.report(node.nodeId), undefined) >= (input.target.get(node.nodeId) ?? 0)
  }

  /**
   * Whether the state of the node's instances is unknown, for example just after this coordinator started. The node may be serving, so it only
   * counts as out of service once the deadline passes without a report.
   */
  #isUnknown(node: RolloutNode): boolean {
    if (node.generation === undefined || this.#input.report(node.nodeId)) return false
    node.pendingMs += this.#input.elapsedMs / this.#input.slowdown
    return node.pendingMs < this.#rollout.deadlineMs
  }

  /**
   * Returns a node's position in the update order. Nodes without instances come first, then nodes that are not serving, then nodes left over
   * from a superseded rollout.
   */
  #turn(node: RolloutNode): number {
    if (node.generation === undefined) return 0
    if (!this.#serves(node)) return 1
    return node.generation === this.#rollout.from ? 3 : 2
  }

  #doneOn(node: RolloutNode): number {
    const report = this.#input.report(node.nodeId)
    if (this.#awaitsPages(node)) return 0
    if (!this.#isNew(node) || !this.#input.isUp(node.nodeId) || report?.generation !== this.#rollout.to) return 0
    return Math.min(healthyCount(report, this.#rollout.toProcess), this.#input.target.get(node.nodeId) ?? 0)
  }

  #nextMs(): number | undefined {
    const { state, heldMs, nodes, deadlineMs, release, stopFirst } = this.#rollout
    if (state !== 'running' || this.#awaitsDatabases) return undefined
    const dueMs = heldMs === undefined ? [] : [this.#heldMsMax() - heldMs]
    if (heldMs === undefined && isReleaseCommandActive(release)) dueMs.push(releaseCommandDueMs(release))
    if (isReleaseCommandActive(release) && stopFirst?.database !== undefined && !stopFirst.isResumed)
      dueMs.push(RESUME_AFTER_MS - release.pendingMs)
    if (this.#rollout.from === undefined && nodes.some((node) => node.state === 'waiting'))
      dueMs.push(...nodes.filter(holdsFetchSlot).map(({ fetchingMs }) => FETCH_SLOT_MS - fetchingMs))
    for (const node of nodes) {
      if (
        node.isAway ||
        (node.state === 'watching' && this.#awaitsPages(node)) ||
        (!node.isTouched && node.pendingMs === 0)
      )
        continue
      if (node.state === 'watching') dueMs.push(this.#healthyMs(node) - node.healthyForMs)
      else if (node.state === 'fetching' || node.isStopping) dueMs.push(FETCH_MS_MAX - node.fetchingMs)
      else if (node.state !== 'done' && node.state !== 'returned')
        dueMs.push((deadlineMs - node.pendingMs) * this.#input.slowdown)
      if (node.state === 'starting' && !node.isStopping && isUsualWait(node, node.startReason))
        dueMs.push((USUAL_START_MS - node.pendingMs) * this.#input.slowdown)
    }
    return dueMs.length > 0 ? Math.max(0, Math.min(...dueMs)) : undefined
  }
}

function isUsualWait({ pendingMs }: RolloutNode, reason: string | undefined): boolean {
  return pendingMs < USUAL_START_MS && reason?.startsWith(AWAITS_HEALTH_CHECK) === true
}

function seconds(ms: number): string {
  return `${Math.round(ms / 100) / 10} s`
}

function stoppingText(database: string | undefined): string {
  const cause =
    database === undefined ? 'the release command can write to their files' : `${database} has too few connections left`
  return `stopping the running instances first, because ${cause}`
}

function reasonSuffix(reason: string | undefined): string {
  return reason === undefined ? '' : `: ${reason}`
}

function holdsFetchSlot({ state, isAway, fetchingMs }: RolloutNode): boolean {
  return state === 'fetching' && !isAway && fetchingMs < FETCH_SLOT_MS
}
