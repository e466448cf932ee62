import { once } from 'node:events'
import { constants, realpathSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { z } from 'zod'
import { cutText } from '../../base/text/cut-text.ts'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Membership } from '../../base/cluster/member.ts'
import { Semaphore } from '../../base/async/semaphore.ts'
import { DAY_MS, type Timer } from '../../base/time.ts'
import { isZstdLayer } from '../../bundles/contract/build.ts'
import { CHUNK_BYTES_MAX, inPieces, type FinishedBuild } from '../../bundles/index.ts'
import { type Call, method, requireLeader, type ServiceDefinition } from '../../service/index.ts'
import { BUILD_JOB, BUILD_OUTPUT, BUILD_PROGRESS, type BuildJob, type BuildProgress } from '../contract/build.ts'
import { OutputTail } from '../../deploy/output-tail.ts'
import { pruneCaches, recordSize, recordUse, removeCachesOf } from '../build-caches.ts'
import { isAlreadyBuilt } from './previous-build.ts'
import { type BuildNeeds, outputDirectoryOf, runBuild } from './run-build.ts'
import { withoutPreview } from '../../base/services/project-index.ts'

/** A build continues without a leader for this long, so that the next leader finds it. */
const ABANDONED_MS = 120_000
/** How long a request for progress waits for the build to end. */
const FOLLOW_MS = 500
const CALL_TIMEOUT_MS = 30_000
/** BuildKit needs about 100 MB while it waits, and seconds to start again. */
const IDLE_MS = 600_000
const BUILDS_MAX = 256

export interface NodeBuildsNeeds extends BuildNeeds {
  log: Logger
  membership: Membership
  stateDirectory: string
  /** Unpacks a build that this node will run. Never rejects. */
  install?: (build: FinishedBuild, signal: AbortSignal) => Promise<void>
}

interface RunningBuild {
  project: string
  owner: string | undefined
  directory: string
  progress: Omit<BuildProgress, 'log'>
  log: OutputTail
  /** Aborted once the leader has no more use for the build or its files. */
  ended: AbortController
  expiry?: Timer
  /** Responds to the request that is waiting. */
  wake?: () => void
}

/** Runs the builds that the leader asks for, one at a time and by project in turn. See docs/adr/0045-builds.md. */
export class NodeBuilds {
  readonly name = 'builds'
  readonly #needs: NodeBuildsNeeds
  readonly #root: string
  readonly #turn = new Semaphore(1)
  /** Packing an earlier output with new settings takes seconds, so it has a queue of its own. */
  readonly #packingTurn = new Semaphore(1)
  readonly #builds = new Map<string, RunningBuild>()
  readonly #stopped = new AbortController()
  #idle: Timer | undefined
  #pruning: Timer | undefined
  /** Each promise resolves once its build has stopped using its directory. */
  readonly #unfinished = new Map<RunningBuild, Promise<void>>()
  /** Resolves once the finished builds that will run here are unpacked. */
  #installs: Promise<void> = Promise.resolve()

  constructor(needs: NodeBuildsNeeds) {
    this.#needs = needs
    this.#root = join(realpathSync(needs.stateDirectory), 'builds')
  }

  async start(): Promise<void> {
    this.#pruning = this.#needs.clock.every(DAY_MS, () => void this.#turn.run(() => this.#prune()))
  }

  async stop(): Promise<void> {
    this.#pruning?.cancel()
    this.#pruning = undefined
    for (const id of this.#builds.keys()) this.#end(id)
    this.#stopped.abort()
    await Promise.all(this.#unfinished.values())
    await this.#installs
    await this.#stopBuildKit()
    this.#idle?.cancel()
  }

  /** Deletes the caches of all projects. @returns false if that happens later, once the current builds have ended */
  async clearCaches(): Promise<boolean> {
    const cleared = this.#turn.run(() => this.#prune(0))
    if (this.#unfinished.size > 0) return false

    await cleared
    return true
  }

  /** @throws {DeployError} P2P_DEPLOY_BUSY until its last build has ended */
  async removeCaches(project: string): Promise<void> {
    this.#endBuildsOf(project)
    if (this.#unfinished.keys().some((build) => build.project === project || build.owner === project))
      throw new DeployError('P2P_DEPLOY_BUSY', `A build of ${project} has not ended yet`)
    await removeCachesOf(this.#root, project)
    // Their images follow once no build uses the engine.
    if (this.#needs.engine) void this.#turn.run(() => this.#prune())
  }

  /** The methods of `deploy_agent` that concern builds. */
  get methods(): ServiceDefinition['methods'] {
    const common = { public: true, requiredRole: 'admin', timeoutMs: CALL_TIMEOUT_MS } as const
    const check = ({ caller }: Call, name: string): void =>
      requireLeader(caller, `deploy_agent/${name}`, 'orchestrator', this.#needs.membership)
    const { id } = BUILD_JOB.shape
    return {
      run_build: method({
        ...common,
        description: 'Starts a build unless it has begun, and returns its progress; called by the leader',
        params: z.strictObject({ job: BUILD_JOB, known_lines: z.int() }),
        result: BUILD_PROGRESS,
        handler: ({ job, known_lines: known }, call) => {
          check(call, 'run_build')
          return this.#follow(job, known)
        },
      }),
      read_build: method({
        ...common,
        description: 'Streams a layer or the bundle of a finished build; called by the leader',
        stream: true,
        params: z.strictObject({ id, digest: BUILD_JOB.shape.source, offset: z.int().min(0) }),
        handler: (params, call) => {
          check(call, 'read_build')
          return inPieces(this.#read(params), this.#needs.clock)
        },
      }),
      end_build: method({
        ...common,
        description: 'Kills a build if it still runs, and lets the next one begin; called by the leader',
        params: z.strictObject({ id }),
        result: z.object({}),
        handler: (params, call) => {
          check(call, 'end_build')
          this.#end(params.id)
          return {}
        },
      }),
    }
  }

  async #follow(job: BuildJob, known: number): Promise<BuildProgress> {
    const build = this.#builds.get(job.id) ?? this.#begin(job)
    this.#keep(job.id, build)
    if (build.progress.state === 'waiting' || build.progress.state === 'running') {
      const { promise, resolve } = Promise.withResolvers<void>()
      const timer = this.#needs.clock.after(FOLLOW_MS, resolve)
      build.wake = resolve
      await promise
      timer.cancel()
    }
    const { lines, total } = build.log
    // The leader knows more lines than there are if this node has restarted.
    const first = known > total ? 0 : Math.max(0, lines.length - (total - known))
    return { ...build.progress, log: { lines: lines.slice(first), total } }
  }

  #begin(job: BuildJob): RunningBuild {
    const { clock } = this.#needs
    // A project has one build at a time, so an earlier one belongs to a deploy that was replaced.
    this.#endBuildsOf(job.project)
    if (this.#builds.size >= BUILDS_MAX || !this.#pruning)
      throw new DeployError('P2P_DEPLOY_BUSY', 'The node cannot accept a build now')
    const cache = job.cache.slice(0, 16)
    const directory = join(this.#root, cache)
    const log = new OutputTail(clock, BUILD_OUTPUT, () => {})
    const ended = new AbortController()
    const build: RunningBuild = {
      project: job.project,
      owner: job.owner,
      directory,
      log,
      ended,
      progress: { state: 'running' },
    }
    this.#builds.set(job.id, build)

    const rivals = [...this.#unfinished].filter(
      ([other]) => other.project === job.project || other.directory === directory,
    )
    if (rivals.some(([other]) => !other.ended.signal.aborted)) build.progress = { state: 'waiting' }

    const finished = this.#schedule(job, build, Promise.all(rivals.map(([, done]) => done)))
      // It rejects only if the build is ended while it waits.
      .catch(() => {})
      .then(() => void this.#unfinished.delete(build))
    this.#unfinished.set(build, finished)
    return build
  }

  /** @param earlier the builds that may still be using the same directory */
  async #schedule(job: BuildJob, build: RunningBuild, earlier: Promise<unknown>): Promise<void> {
    const { signal } = build.ended
    await earlier
    signal.throwIfAborted()

    // The build meets the same error again, and reports it.
    const isBuilt = (): Promise<boolean> => isAlreadyBuilt(this.#needs, job, build.directory, signal).catch(() => false)
    const pack = async (): Promise<boolean> => {
      // The cache may have been pruned during the wait.
      if (!(await isBuilt())) return false

      await this.#run(job, build, true)
      await recordUse(build.directory, this.#needs.clock.wallMs()).catch(() => {})
      return true
    }
    if ((await isBuilt()) && (await this.#inTurn(this.#packingTurn, build, pack))) return

    await this.#inTurn(this.#turn, build, async () => {
      await this.#run(job, build, false)
      await this.#measure(job, build)
      await this.#prune()
    })
  }

  #inTurn<T>(turn: Semaphore, build: RunningBuild, task: () => Promise<T>): Promise<T> {
    build.ended.signal.throwIfAborted()
    if (turn.isFull) build.progress = { state: 'waiting' }
    return turn.run(task, build.ended.signal, withoutPreview(build.project))
  }

  /** Resolves once the build's files are no longer needed. */
  async #run(job: BuildJob, build: RunningBuild, onlyPacks: boolean): Promise<void> {
    const { directory, log, ended } = build
    build.progress = { state: 'running' }
    this.#needs.log.info('Build started', { service: job.service })

    build.progress = await runBuild(this.#needs, job, { directory, log, onlyPacks, cancelled: ended.signal }).then(
      (result) => ({ state: 'succeeded', ...result }),
      (error: unknown) => ({ state: 'failed', reason: cutText(messageOf(error), 1_500) }),
    )
    log.stop()
    build.wake?.()
    this.#needs.log.info('Build ended', { service: job.service, state: build.progress.state })

    // The next build need not wait for this. If it deletes a layer too early, the bundle is fetched as usual.
    if (job.zstd?.runsHere) this.#installs = Promise.all([this.#installs, this.#install(job, build)]).then(() => {})
    // The next build may replace the files that the leader has yet to read.
    if (!ended.signal.aborted) await once(ended.signal, 'abort')
  }

  async #measure({ image }: BuildJob, { directory }: RunningBuild): Promise<void> {
    const cache = basename(directory)
    const engineBytes = image && (await this.#needs.engine?.prune(cache, this.#stopped.signal).catch(() => 0))
    if (image) this.#stopBuildKitLater()

    // A build that filled the disk has no directory any more.
    await recordSize(directory, engineBytes).catch(() => {})
  }

  async #install({ service }: BuildJob, { directory, progress: { files = [] } }: RunningBuild): Promise<void> {
    const layers = files.flatMap(({ diffId, ...file }) => (diffId === undefined ? [] : { diffId, ...file }))
    const digest = files.at(-1)?.digest
    if (digest === undefined || layers.length === 0 || !layers.every(isZstdLayer)) return
    const read: FinishedBuild['read'] = (layer, offset) => readOutput(directory, layer, offset)
    await this.#needs.install?.({ digest, service, layers, read }, this.#stopped.signal)
  }

  #stopBuildKitLater(): void {
    this.#idle?.cancel()
    this.#idle = this.#needs.clock.after(IDLE_MS, () => void this.#stopBuildKit())
  }

  #stopBuildKit(): Promise<void> {
    return this.#turn.run(async () => this.#needs.engine?.stopBuildKit())
  }

  /** The caller has the turn to build. With the turn to pack as well, no directory is in use. */
  async #prune(bytesMax?: number): Promise<void> {
    const { clock, log } = this.#needs
    // A node that is stopping does not wait for its engine.
    const engine = this.#pruning && this.#needs.engine
    await this.#packingTurn
      .run(() => pruneCaches(this.#root, clock.wallMs(), bytesMax, engine))
      .catch((error: unknown) => log.warning('Failed to remove old build caches', { reason: messageOf(error) }))
  }

  async *#read({ id, digest, offset }: { id: string; digest: string; offset: number }): AsyncGenerator<Uint8Array> {
    const build = this.#builds.get(id)
    if (!build?.progress.files?.some((file) => file.digest === digest))
      throw new DeployError('P2P_DEPLOY_BUSY', 'The node no longer has the files of this build')
    for await (const chunk of readOutput(build.directory, digest, offset)) {
      this.#keep(id, build)
      yield chunk
    }
  }

  #keep(id: string, build: RunningBuild): void {
    build.expiry?.cancel()
    if (!build.ended.signal.aborted) build.expiry = this.#needs.clock.after(ABANDONED_MS, () => this.#end(id))
  }

  #endBuildsOf(project: string): void {
    for (const [id, build] of this.#builds) if (build.project === project) this.#end(id)
  }

  #end(id: string): void {
    const build = this.#builds.get(id)
    this.#builds.delete(id)
    build?.expiry?.cancel()
    build?.ended.abort(new Error('it was cancelled'))
  }
}

/** The build tool has written the file from within the build's sandbox, so it may be anything. */
async function* readOutput(directory: string, digest: string, offset: number): AsyncGenerator<Uint8Array> {
  const flags = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK
  const file = await open(join(outputDirectoryOf(directory), digest), flags)
  yield* file.createReadStream({ start: offset, highWaterMark: CHUNK_BYTES_MAX })
}
