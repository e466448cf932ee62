import { createReadStream } from 'node:fs'
import { mkdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { PassThrough, type Readable } from 'node:stream'
import { finished } from 'node:stream/promises'
import { cutText } from '../../base/text/cut-text.ts'
import { messageOf } from '../../base/errors.ts'
import { SecretMask } from '../../base/secrets/secret-mask.ts'
import {
  BUILD_NOTE_PREFIX,
  type BuiltFile,
  CONTEXT_DIRECTORY,
  type ContextRequest,
  DOCKERFILES_NAME,
  type ImageBuild,
  type PreparedDockerfiles,
} from '../../bundles/contract/build.ts'
import { imageArchive, parseImageConfig, readBundle } from '../../bundles/index.ts'
import { secretArgumentWarnings } from '../dockerfile/secret-arguments.ts'
import { withPlatformArguments } from '../dockerfile/stages.ts'
import { BuildFailure, type EngineBuild } from './engine/engine-build.ts'
import type { BuildKit } from './engine/buildkit.ts'
import { type BuildProcess, EngineError } from '../../runtime/index.ts'
import type { ContainerImage } from '../../service/index.ts'
import type { EngineBuilds } from './engine/engine-builds.ts'
import type { OutputTail } from '../../deploy/output-tail.ts'
import { buildFailure } from './build-failure.ts'
import { copyLayers } from './copy-layers.ts'
import { type ProbeRunner, probeScript } from './run-probe.ts'

export interface ImageBuildRun {
  /** The name of the cache that the build belongs to. */
  cache: string
  work: string
  output: string
  source: { digest: string; sizeBytes: number }
  /** Reads the source or a layer. */
  read: (digest: string, signal: AbortSignal) => AsyncIterable<Uint8Array>
  /** Runs the build tool in the sandbox. */
  runTool: (
    args: string[],
    input: () => AsyncIterable<unknown> | unknown[],
    more: Partial<BuildProcess>,
  ) => Promise<unknown>
  secrets: Readonly<Record<string, string>>
  memoryMb: number
  log: OutputTail
  signal: AbortSignal
}

type Base = ContainerImage & { name: string; tag: string; diffIds: string[] }

/** Messages of the classic builder that say nothing about the Dockerfile. */
const NOISE = /^( ---> (Running in )?\w{12}|( ---> )?Remov\w+ intermediate container \w+|Successfully built \w+)\n$/
/** The kernel kills a step at the memory limit. */
const KILLED = /code: 137$|cannot allocate memory$/
/** The machine does not let the builder create a step's container. */
const NO_CONTAINER = /runc run failed: (?!.*(exec:|chdir)).*(cgroup|not permitted|permission denied|read-only).*/
/** The fixes for what a builder or its last step has printed. */
const FIXES: readonly [RegExp, fix: string][] = [
  [
    /not found in build context|no source files|failed to compute cache key.* not found/,
    "A node's build gets no files that git or .dockerignore ignores",
  ],
  [
    /parse error.*unknown flag|unexpected key '/i,
    "A node uses the Dockerfile syntax that its Docker has built in. Correct the option, or upgrade the node's Docker",
  ],
  [/failed to (find git|init repo)|exec: "git"/, 'ADD cannot fetch a git repository on a node. Clone it with RUN'],
  [
    /E: .*(Release file|404 +Not Found)/,
    "The base image's distribution is no longer maintained. Choose a newer version of the runtime",
  ],
  [/Expected one executable JAR/, 'Build a JAR with a main class and its dependencies, or set "command"'],
  [
    /E: (Unable to locate package|Package .* has no installation)/,
    'Correct the package\'s name in "build.packages" or the Dockerfile',
  ],
]
/** How each builder reports the exit of a step's command. */
const STEP_EXIT =
  /^.*?(?:process "|The command ')(?:\/bin\/sh -c )?(.*)["'] (?:did not complete successfully: exit|returned a non-zero) code: (\d+)$/

/**
 * Builds the Dockerfile of a source bundle, and packs the image into the build's output directory. See docs/adr/0058-buildkit.md.
 * @param finish is called while the builder still has the context, so that it can probe the image
 */
export async function buildImage<T>(
  engine: EngineBuilds,
  run: ImageBuildRun,
  image: ImageBuild,
  finish: (runProbe: ProbeRunner) => Promise<T>,
): Promise<T> {
  const builder = await createBuilder(engine, run, image)
  try {
    await builder.build()
    return await finish((...probe) => builder.probe(...probe))
  } finally {
    await empty(run.work)
  }
}

/**
 * Packs the image that is in the output directory with the settings of another source. It sends the engine no request.
 * @param previous the image's own layers, and then its bundle
 */
export async function repackImage(
  engine: EngineBuilds,
  run: ImageBuildRun,
  image: ImageBuild,
  previous: readonly BuiltFile[],
): Promise<void> {
  const builder = await createBuilder(engine, run, image)
  await builder.repack(previous).finally(() => empty(run.work))
}

async function createBuilder(engine: EngineBuilds, run: ImageBuildRun, image: ImageBuild): Promise<ImageBuilder> {
  const { cache, work, source, signal } = run
  const bundle = await readBundle(run.read(source.digest, signal), { ...source, signal, skips: () => true })
  const bases = (bundle.bases ?? []).map((base): Base => {
    const { id, platform, diffIds } = parseImageConfig(base.config)
    const archive = (tag: string, loading: AbortSignal) =>
      imageArchive(base, tag, ({ digest }) => run.read(digest, loading))
    return { name: base.name, tag: engine.tagOf(cache, id), bundle: id, id, platform, diffIds, archive }
  })
  const args = withPlatformArguments(image.args, parseImageConfig(bundle.image?.config ?? '').platform)
  await empty(work)
  return new ImageBuilder(engine, run, { ...image, args }, bases)
}

async function empty(directory: string): Promise<void> {
  await rm(directory, { recursive: true, force: true })
  await mkdir(directory, { mode: 0o700 })
}

/** Returns what the step with this command has printed. BuildKit numbers the lines, because its steps run in parallel. */
function stepOutput(lines: readonly string[], command: string): string[] {
  const headings = lines.filter((line) => /^(?:#\d+ \[.*?\]|Step \S+ :) RUN /.test(line))
  const heading = headings.findLast((line) => line.includes(command.slice(0, 100))) ?? headings.at(-1)
  if (heading === undefined) return [...lines]
  const [number = ''] = /^#\d+ /.exec(heading) ?? []
  return lines.slice(lines.lastIndexOf(heading) + 1).filter((line) => line.startsWith(number))
}

class ImageBuilder {
  readonly #engine: EngineBuilds
  readonly #run: ImageBuildRun
  readonly #image: ImageBuild
  readonly #bases: readonly Base[]
  /** The last request to a builder, which a probe repeats. */
  #last: { build: EngineBuild; start: (build: EngineBuild) => Promise<unknown> } | undefined

  constructor(engine: EngineBuilds, run: ImageBuildRun, image: ImageBuild, bases: readonly Base[]) {
    this.#engine = engine
    this.#run = run
    this.#image = image
    this.#bases = bases
  }

  async build(): Promise<void> {
    const { name, isCurrent } = await this.#engine.version()
    const preparing = this.#prepare(isCurrent)
    const starting = isCurrent ? this.#startBuildKit() : undefined
    await Promise.allSettled([preparing, starting])
    const { buildKit, classic, target } = await preparing
    // An earlier BuildKit lacks features that the classic builder imitates.
    if (!isCurrent && 'text' in classic) return this.#withClassic(classic.text, `this node has ${name}`)
    if ('refusal' in buildKit) throw new Error(buildKit.refusal)
    const builder = await (starting ?? this.#startBuildKit())
    const problem =
      typeof builder === 'string'
        ? builder
        : await this.#withBuildKit(builder, buildKit.text, target).catch((error: unknown) => {
            const cause = error instanceof BuildFailure && NO_CONTAINER.exec(this.#run.log.lines.at(-1) ?? '')
            if (cause) return cause[0]
            throw error
          })
    if (typeof problem !== 'string') return
    if ('text' in classic) return this.#withClassic(classic.text, `BuildKit cannot run here (${problem})`)
    throw new Error(`${classic.refusal}, which cannot run here (${problem}). Choose another node with "build.label"`)
  }

  async repack(previous: readonly BuiltFile[]): Promise<void> {
    const { work, output, runTool, signal } = this.#run
    const { digest, sizeBytes } = previous.at(-1) as BuiltFile
    const file = join(output, digest)
    const { image } = await readBundle(createReadStream(file), { digest, sizeBytes, signal, skips: () => true })
    await rm(file)

    await this.#prepare(true)
    const built = { config: image?.config, layers: previous.slice(0, -1) }
    await runTool(['image', work, output], () => [JSON.stringify(built)], { writable: [work, output] })
  }

  /** Repeats the build from the cache, with the probe as one more step. That step always fails, so it leaves no layer. */
  async probe(...[request, onOutput, signal]: Parameters<ProbeRunner>): Promise<void> {
    if (!this.#last) return
    const { build, start } = this.#last

    const script = probeScript(request, { unset: ['CI', ...Object.keys(build.args)] })
    const dockerfile = `${build.dockerfile}RUN ${JSON.stringify(['python3', '-B', '-c', script])}\n`
    try {
      await start({ ...build, dockerfile, usesCache: true, onOutput, signal })
    } catch (error) {
      // After any other error, the step may still be running.
      if (!(error instanceof BuildFailure)) await this.#engine.stopBuildKit()
    }
  }

  async #prepare(isCurrent: boolean): Promise<PreparedDockerfiles> {
    const { cache, work, source, read, runTool, signal } = this.#run
    const label = this.#engine.classic.labelOf(cache)
    const tags = this.#bases.map(({ tag }) => tag)
    const request: ContextRequest = { args: this.#image.args, label, tags, isCurrent }
    await runTool(['context', work, source.digest, String(source.sizeBytes)], () => read(source.digest, signal), {
      env: { P2P_CONTEXT: JSON.stringify(request) },
    })
    return JSON.parse(await readFile(join(work, DOCKERFILES_NAME), 'utf8')) as PreparedDockerfiles
  }

  /** @returns the builder with the base images, or why it cannot run */
  async #startBuildKit(isRetry = false): Promise<BuildKit | string> {
    const { cache, memoryMb, signal } = this.#run
    try {
      // The cache may be damaged.
      if (isRetry || this.#image.cache === false) await this.#engine.removeVolume(cache)
      const builder = await this.#engine.buildKit(cache, memoryMb, signal)
      await builder.loadBases(this.#bases, signal)
      return builder
    } catch (error) {
      await this.#engine.stopBuildKit()
      signal.throwIfAborted()
      if (!(error instanceof EngineError)) throw error
      return isRetry ? cutText(error.message, 300) : this.#startBuildKit(true)
    }
  }

  async #withBuildKit(builder: BuildKit, dockerfile: string, target: string): Promise<void> {
    const { cache, work, output, runTool, signal } = this.#run
    const secretOf = (id: string): string | undefined => this.#secretOf(id)
    const id = await this.#follow(dockerfile, (build) => builder.build({ ...build, target, secretOf })).catch(
      async (error: unknown) => {
        // After any other error, a step may still be running.
        if (error instanceof BuildFailure) throw error
        const isOverLimit = !signal.aborted && (await builder.ranOutOfMemory())
        await this.#engine.stopBuildKit()
        throw isOverLimit ? new Error(`the builder was killed. ${this.#memoryFix}`) : error
      },
    )
    await this.#engine.classic.keepOnly((other) => other !== cache)
    if (!builder.options.isCurrent) return this.#packSaved(await builder.save(id, signal))
    const known = new Set(this.#bases.flatMap(({ diffIds }) => diffIds))
    const built = await copyLayers((digest) => builder.blob(digest, signal), id, known, output)
    await runTool(['image', work, output], () => [JSON.stringify(built)], { writable: [work, output] })
  }

  async #withClassic(dockerfile: string, reason: string): Promise<void> {
    const { classic } = this.#engine
    const { cache, memoryMb, signal } = this.#run
    this.#note(`Using Docker's classic builder, because ${reason}. The files of any RUN --mount stay in their stage`)
    await this.#engine.removeVolume(cache)
    for (const base of this.#bases) {
      // The engine may read a configuration differently from the build tool.
      if ((await classic.loadBase(cache, base, signal)).hasTriggers)
        throw new Error(`${base.name} has ONBUILD instructions, which this node does not run. Choose another image`)
    }
    const stages = await this.#follow(dockerfile, (build) => classic.build(build, memoryMb))
    const kept = [...stages, ...this.#bases.map(({ tag }) => tag)]
    await classic.keepOnly((other, name) => other !== cache || kept.includes(name))
    await this.#packSaved(await classic.save(stages.at(-1) as string, signal))
  }

  async #packSaved(saved: Readable): Promise<void> {
    const { work, output, runTool } = this.#run
    await empty(output)
      .then(() => runTool(['saved-image', work, output], () => saved, { writable: [work, output] }))
      .finally(() => saved.destroy())
  }

  /** Logs the output of a build, and adds the fix to its failure. */
  async #follow<T>(dockerfile: string, start: (build: EngineBuild) => Promise<T>): Promise<T> {
    const { work, log, secrets, signal } = this.#run
    const { args, labels, cache: usesCache = true } = this.#image
    const readable = (text: string): string =>
      this.#bases
        .reduce((result, { tag, name }) => result.replaceAll(new RegExp(`${tag}(@sha256:\\w+)?`, 'g'), name), text)
        .replaceAll('p2p-stage-', 'stage-')
    const warnings = secretArgumentWarnings(dockerfile, Object.keys(secrets))
    for (const warning of warnings) this.#note(`Warning: ${warning}`)

    const text = new PassThrough()
    const mask = new SecretMask(Object.values(secrets))
    log.follow(text, mask)
    const onOutput = (part: string): void => void (NOISE.test(part) || text.write(readable(part)))
    const build = { context: join(work, CONTEXT_DIRECTORY), dockerfile, args, labels, usesCache, onOutput, signal }
    this.#last = { build, start }
    try {
      return await start(build).finally(() => finished(text.end()))
    } catch (error) {
      if (!(error instanceof BuildFailure)) throw error
      const reason = mask.text(readable(messageOf(error))).replaceAll(/\s+/g, ' ')
      const [, command, code] = STEP_EXIT.exec(reason) ?? []
      const failure = command ? `"${cutText(command, 200)}" exited with code ${code}` : cutText(reason, 600)
      if (KILLED.test(reason)) throw new BuildFailure(`${failure}. ${this.#memoryFix}`)
      const described = buildFailure(failure, command ? stepOutput(log.lines, command) : [], FIXES)
      throw new BuildFailure([described, ...warnings].join('. '))
    }
  }

  /** Secrets are named like variables, so NPM_TOKEN also serves `id=npm-token`. */
  #secretOf(id: string): string | undefined {
    const secrets = Object.entries(this.#run.secrets)
    const variable = cutText(id, 128).replaceAll(/\W/g, '_').toUpperCase()
    const found = secrets.find(([name]) => name === id) ?? secrets.find(([name]) => name.toUpperCase() === variable)
    if (!found)
      this.#note(`Warning: a step mounts a secret that the build does not get. Add ${variable} to "build.secrets"`)
    return found?.[1]
  }

  #note(text: string): void {
    this.#run.log.add([BUILD_NOTE_PREFIX + text])
  }

  get #memoryFix(): string {
    return `It has probably run out of memory: its limit is ${this.#run.memoryMb} MB. Raise "build.memory"`
  }
}
