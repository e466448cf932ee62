import { assert } from '../../base/assert.ts'
import { codeOf, DeployError, messageOf } from '../../base/errors.ts'
import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import type { Random } from '../../base/random.ts'
import { spanText } from '../../base/text/relative-time.ts'
import { Semaphore } from '../../base/async/semaphore.ts'
import { type Clock, delay, HOUR_MS } from '../../base/time.ts'
import { BUILD_NOTE_PREFIX, type BuiltFile } from '../../bundles/contract/build.ts'
import { type Caller, contextOfNode } from '../../service/index.ts'
import { BUILD_PROGRESS, BUILD_TIMEOUT_MS, type Build, type BuildJob, type BuildLog } from '../contract/build.ts'
import { isGone } from '../../deploy/plan/plan-node.ts'
import type { SecretStore } from '../../deploy/secrets/secret-store.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import {
  type Step,
  type StepContext,
  type StepResult,
  type StepRunner,
  stepsOf,
} from '../../deploy/coordinator/operations/operation.ts'
import type { OrchestratorArtifacts } from '../../deploy/coordinator/orchestrator-artifacts.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import { keepsPlace, mustGiveWay, type QueuedBuild, waitingText } from './build-turns.ts'
import { variableAdvice } from './build-variables.ts'
import { ableBuilders, chooseBuilder, noBuilderText } from './choose-builder.ts'
import type { AppAnswers, StoredAnswers } from '../contract/probe.ts'
import { usedHashes } from './repository-inputs.ts'
import { type PlannedProbe, storedAnswers } from './plan-probe.ts'
import { settingsWarnings } from './settings-warnings.ts'

declare module '../../deploy/coordinator/operations/operation.ts' {
  interface FeatureActions {
    build: {
      /** The service. Other steps have `service`, which means that they change it. */
      built: string
      source: string
      build: Build
      /** Of the nodes that may build. */
      labels: Readonly<Record<string, string>>
      env: Readonly<Record<string, string>>
      /** The service's variables that it does not get, for the message of a failure. */
      withheld?: readonly string[]
      /** The node that has the packages and compiled files of an earlier build. */
      cachedOn?: NodeId | undefined
      /** The node that has run the same commands on the same files, and so only has to pack their output again. */
      builtOn?: string | undefined
      /** The nodes that are planned to run the service. */
      runsOn?: readonly NodeId[]
      secrets: readonly { variable: string; name: string; version: number }[]
      cache: string
      /** The project that keeps the cache, if that is another. */
      owner?: string
      /** Set if a deploy of production waits for this rehearsal, which then gives way to nobody. */
      precedesDeploy?: true
      /** Set if the node must not reuse its previous build. */
      isFresh?: boolean
      probe?: PlannedProbe
      /** Set from the start if the answers of an earlier build still hold. */
      probed?: StoredAnswers
      startedAtMs?: number
      nodeId?: NodeId
      /** The resulting bundle. */
      artifact?: string
      /** The hashes of the inputs from the rest of the repository that it has used. */
      used?: Readonly<Record<string, string>> | undefined
    }
  }
}

export interface BuildStepNeeds {
  clock: Clock
  random: Random
  calls: Caller
  identity: NodeIdentity
  state: Pick<DesiredState, 'plans'>
  reconciler: Pick<Reconciler, 'planNodes'>
  secrets: Pick<SecretStore, 'value'>
  artifacts: Pick<OrchestratorArtifacts, 'get' | 'uploads' | 'replicate'>
  isPreview: (project: string) => boolean
}

const CALL_TIMEOUT_MS = 30_000
const RETRY_MS = 1_000
/** Verifying a layer takes longer than receiving it, and uses one core. The coordinator allows 16 uploads in all. */
const TRANSFERS_MAX = 3
/** A build fails if its node responds with nothing but errors for this long, counted from the first of them. */
const ERRORS_MS_MAX = 90_000
/** The time for waiting behind other builds and for interrupted attempts, in addition to the build's own limit. */
const WAITING_MS_MAX = HOUR_MS
/** How long a build waits for the node that has its cache while another is idle. A first build takes about as long. */
const CACHE_WAIT_MS = 60_000
/** The logs of all builds of one deploy are stored with its operation and its revision. */
const LOG_CHARACTERS_MAX = 96 * 1_024

/** The step that has a node build a service, and stores the result like an upload. See docs/adr/0045-builds.md. */
export function buildStep(needs: BuildStepNeeds): StepRunner<'build'> {
  const running = new Set<BuildFollower>()
  return { run: async (step, context) => new BuildFollower(needs, running, step, context).run() }
}

class BuildFollower implements QueuedBuild {
  readonly isPreview: boolean
  isWaiting = false
  gaveWayAtMs: number | undefined
  readonly #needs: BuildStepNeeds
  /** The current builds of all projects. */
  readonly #running: Set<BuildFollower>
  readonly #step: Step<'build'>
  readonly #context: StepContext<'build'>
  readonly #job: BuildJob
  #nodeId: NodeId | undefined
  #log: BuildLog = { lines: [], total: 0 }
  /** The number of lines that have arrived from the current attempt. */
  #known = 0
  /** How much of each file this coordinator is known to have. */
  readonly #offsets = new Map<string, number>()
  /** Whether one of them has grown since the last error. */
  #hasCopied = false

  constructor(needs: BuildStepNeeds, running: Set<BuildFollower>, step: Step<'build'>, context: StepContext<'build'>) {
    this.#needs = needs
    this.#running = running
    this.isPreview = needs.isPreview(context.operation().subject) && !step.precedesDeploy
    this.#step = step
    this.#context = context
    this.#nodeId = step.nodeId
    const { id, atMs, subject: project } = context.operation()
    const { built: service, cache, source, env, secrets, build } = step
    this.#job = {
      id: `${id}.${atMs}.${service}`,
      project,
      service,
      cache,
      ...(step.owner && { owner: step.owner }),
      source,
      env,
      commands: [...build.commands],
      ...(build.image && { image: step.isFresh ? { ...build.image, cache: false } : build.image }),
      folder: build.folder,
      secrets: Object.fromEntries(secrets.map((each) => [each.variable, this.#valueOf(each)])),
      memoryMb: build.memoryMb,
      timeoutMs: build.timeoutMs ?? BUILD_TIMEOUT_MS,
      salt: JSON.stringify([step.isFresh && atMs, secrets.map(({ version }) => version)]),
    }
  }

  async run(): Promise<StepResult> {
    const { clock } = this.#needs
    const context = this.#context
    const startedAtMs = this.#step.startedAtMs ?? clock.wallMs()
    await context.save({ startedAtMs })
    this.#running.add(this)
    try {
      const result = await this.#follow(startedAtMs)
      this.#release()
      return result
    } catch (error) {
      // The next leader continues with the same build.
      if (!context.signal.aborted || context.operation().cancellation) this.#release()
      throw error
    } finally {
      this.#running.delete(this)
    }
  }

  async #follow(startedAtMs: number): Promise<StepResult> {
    const { clock } = this.#needs
    const context = this.#context
    const { service, timeoutMs } = this.#job
    let failingSinceMs: number | undefined
    while (clock.wallMs() - startedAtMs < timeoutMs + WAITING_MS_MAX) {
      const awaited = await this.#awaitedNode(startedAtMs)
      const nodeId = await this.#builder(awaited)
      if (mustGiveWay(this, this.#neighbours, clock.nowMs())) {
        await this.#giveWay(nodeId)
        failingSinceMs = undefined
        continue
      }
      try {
        const params = { job: this.#jobFor(nodeId), known_lines: this.#known }
        const { state, log, reason, files, answers, used } = BUILD_PROGRESS.parse(
          await context.waitFor(this.#call('run_build', params)),
        )
        this.#addLines(log)
        this.isWaiting = state === 'waiting'
        const message = state === 'waiting' ? this.#waitingText(nodeId, false) : `Building ${service} on ${nodeId}`
        context.report(message, this.#log)
        if (state === 'failed') {
          const advice = variableAdvice(reason ?? '', this.#log.lines, this.#step.withheld ?? [])
          return { state, message: [`on ${nodeId}, ${reason}`, ...advice].join('. ') }
        }
        if (files) {
          const artifact = await context.waitFor(this.#collect(files))
          const { outer } = this.#needs.artifacts.get(this.#job.source) ?? {}
          await context.save({ artifact, ...(outer && { used: usedHashes(outer, used) }) })
          const built = `Built ${service} in ${spanText(clock.wallMs() - startedAtMs)}`
          return { state: 'succeeded', message: built, ...(await this.#compare(answers)) }
        }
        failingSinceMs = undefined
      } catch (error) {
        context.signal.throwIfAborted()
        const isFinal = /^P2P_(BUNDLE_|ARTIFACT_(NO_ROOM|TOO_LARGE))/.test(codeOf(error) ?? '')
        // Copying a large build may itself take longer than the limit, and the next attempt continues where it has stopped.
        if (failingSinceMs === undefined || this.#hasCopied) failingSinceMs = clock.nowMs()
        this.#hasCopied = false
        if (isFinal || clock.nowMs() - failingSinceMs > ERRORS_MS_MAX)
          return { state: 'failed', message: `the build on ${nodeId} did not arrive: ${messageOf(error)}` }
        await context.waitFor(delay(clock, RETRY_MS, context.signal))
      }
    }
    const waited = spanText(timeoutMs + WAITING_MS_MAX)
    return { state: 'failed', message: `it had not ended after ${waited}. Add nodes that may build, or deploy later` }
  }

  #jobFor(nodeId: NodeId): BuildJob {
    const { runsOn = [], probe, probed } = this.#step
    return {
      ...this.#job,
      ...(!this.#job.image && { zstd: { runsHere: runsOn.includes(nodeId) } }),
      ...(probe && !probed && { probe: probe.request }),
    }
  }

  /** Stores an app's answers for the deploys that reuse this build, and warns where they disagree with this one. */
  async #compare(given: AppAnswers | undefined): Promise<Pick<StepResult, 'notes'>> {
    const { probe, probed, built } = this.#step
    const answers = given ?? probed?.answers
    if (!probe || !answers) return {}

    await this.#context.save({ probed: storedAnswers(probe, answers) })
    return { notes: settingsWarnings(probe, answers).map((text) => `warning: ${built}: ${text}`) }
  }

  get onlyPacks(): boolean {
    return this.#step.builtOn !== undefined && this.#step.builtOn === this.#nodeId
  }

  /** The builds of this one's node, including itself. */
  get #neighbours(): BuildFollower[] {
    return [...this.#running].filter((other) => other.#nodeId === this.#nodeId)
  }

  #waitingText(nodeId: NodeId, isGivingWay: boolean): string {
    const others = this.#neighbours.filter((other) => other !== this)
    return waitingText(nodeId, others, isGivingWay)
  }

  /** Ends the attempt and waits a moment. The next attempt starts from the beginning, with the caches. */
  async #giveWay(nodeId: NodeId): Promise<void> {
    const context = this.#context
    this.#release()
    if (this.#known > 0) this.#note('Interrupted for the build of another project')
    this.#known = 0
    this.isWaiting = true
    this.gaveWayAtMs ??= this.#needs.clock.nowMs()
    context.report(this.#waitingText(nodeId, true), this.#log)
    await context.waitFor(delay(this.#needs.clock, RETRY_MS, context.signal))
  }

  /** The node that has the cache. Another service of this deploy may just have used it. */
  get #cachedOn(): NodeId | undefined {
    const steps = stepsOf(this.#context.operation(), 'build')
    const sibling = steps.findLast(({ cache, artifact }) => cache === this.#step.cache && artifact !== undefined)
    return sibling?.nodeId ?? this.#step.cachedOn
  }

  /** Returns the node that has the cache, for as long as that is worth waiting for. */
  async #awaitedNode(startedAtMs: number): Promise<NodeId | undefined> {
    const { clock, reconciler } = this.#needs
    const cachedOn = this.#cachedOn
    if (this.#nodeId !== undefined && this.#nodeId !== cachedOn) return undefined

    while (clock.wallMs() - startedAtMs < CACHE_WAIT_MS) {
      const node = ableBuilders(reconciler.planNodes(), this.#step.labels).find(({ nodeId }) => nodeId === cachedOn)
      if (node?.status !== 'suspect' || this.#nodeId !== undefined) return node?.nodeId

      // A suspected node soon either responds or is declared dead.
      await this.#context.waitFor(delay(clock, RETRY_MS, this.#context.signal))
    }
    return undefined
  }

  /**
   * Keeps the node until it counts as lost, or until another becomes idle while this build waits.
   * @param awaited the node to take even if it is busy
   */
  async #builder(awaited: NodeId | undefined): Promise<NodeId> {
    const { clock, reconciler, state } = this.#needs
    const nodes = reconciler.planNodes()
    const current = nodes.find((node) => node.nodeId === this.#nodeId && !isGone(node))?.nodeId
    // Production does not wait for a preview that gives way.
    const busy = [...this.#running]
      .filter((other) => other !== this && (this.isPreview || keepsPlace(other, other.#neighbours, clock.nowMs())))
      .map((other) => other.#nodeId)
    if (current !== undefined && !(this.isWaiting && busy.includes(current))) return current
    const nodeId = awaited ?? chooseBuilder(nodes, state.plans(), { ...this.#step, cachedOn: this.#cachedOn }, busy)
    if (current !== undefined && (nodeId === undefined || busy.includes(nodeId))) return current
    if (nodeId === undefined)
      throw new DeployError('P2P_DEPLOY_REFUSED', noBuilderText(this.#step.labels, this.#step.build))
    this.#release()
    this.#known = 0
    if (this.#cachedOn !== undefined && this.#cachedOn !== nodeId)
      this.#note(
        `${BUILD_NOTE_PREFIX}Using ${nodeId}, because ${this.#cachedOn}, which has the cache, is busy or unavailable`,
      )
    // Builds that start while this is saved must see that the node is taken.
    this.#nodeId = nodeId
    await this.#context.save({ nodeId })
    return nodeId
  }

  /** Adds a line that does not come from the node. */
  #note(line: string): void {
    this.#log = { lines: [...this.#log.lines, line], total: this.#log.total + 1 }
  }

  #addLines({ lines, total }: BuildLog): void {
    const added = total < this.#known ? total : total - this.#known
    this.#known = total
    if (added === 0) return
    const all = added > lines.length ? [...lines] : [...this.#log.lines, ...lines]
    let left = LOG_CHARACTERS_MAX / stepsOf(this.#context.operation(), 'build').length
    const tooOld = all.findLastIndex((line) => (left -= Buffer.byteLength(line) + 3) < 0)
    this.#log = { lines: all.slice(tooOld + 1), total: this.#log.total + added }
  }

  /** Copies the files that this coordinator lacks, which verifies them and signs the bundle. @returns the bundle's digest */
  async #collect(files: readonly BuiltFile[]): Promise<string> {
    const { uploads, replicate } = this.#needs.artifacts
    assert(uploads, 'a coordinator whose nodes build accepts uploads')
    const { id, project, service } = this.#job
    const authorise = (named: string): void => {
      if (named !== service) throw new DeployError('P2P_BUNDLE_INVALID', `it is a bundle of ${named}`)
    }
    uploads.findLayers(files.flatMap(({ diffId }) => diffId ?? []))
    const copy = async (file: BuiltFile): Promise<void> => {
      const { digest, sizeBytes } = file
      const { offset } = await uploads.begin({ ...file, project, isZstd: !this.#job.image })
      if (offset > (this.#offsets.get(digest) ?? 0)) {
        this.#offsets.set(digest, offset)
        this.#hasCopied = true
      }
      if (offset < sizeBytes) {
        const chunks = await this.#call('read_build', { id, digest, offset })
        await uploads.append(digest, offset, chunks as AsyncIterable<Uint8Array>)
      }
      await uploads.commit(digest, authorise)
    }
    const layers = files.slice(0, -1)
    const bundle = files.at(-1) as BuiltFile
    const slots = new Semaphore(TRANSFERS_MAX)
    const failed = new AbortController()
    const copyLayer = (layer: BuiltFile): Promise<void> => copy(layer).catch((error: unknown) => failed.abort(error))
    // A retry would find an upload busy unless all have ended.
    await Promise.allSettled(layers.map((layer) => slots.run(() => copyLayer(layer), failed.signal)))
    failed.signal.throwIfAborted()
    await copy(bundle)
    await replicate?.(bundle.digest)
    return bundle.digest
  }

  /** A node that misses this ends the build by itself, a little later. */
  #release(): void {
    if (this.#nodeId !== undefined)
      this.#call('end_build', { id: this.#job.id }, new AbortController().signal).catch(() => {})
  }

  #call(method: string, params: object, signal = this.#context.signal): Promise<unknown> {
    const context = contextOfNode(this.#needs, this.#needs.identity, 'orchestrator', CALL_TIMEOUT_MS, signal)
    return this.#needs.calls.call(`deploy_agent/${method}`, params, context, this.#nodeId)
  }

  #valueOf({ name, version }: { name: string; version: number }): string {
    const value = this.#needs.secrets.value(name, version)
    if (value !== undefined) return value
    throw new DeployError('P2P_DEPLOY_SECRET_UNKNOWN', `secret ${name} is not set: run p2p secrets set ${name}`)
  }
}
