import { hash } from 'node:crypto'
import { constants } from 'node:fs'
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { formatBytes } from '../../base/binary/bytes.ts'
import { cutText } from '../../base/text/cut-text.ts'
import { pythonCompileAdvice } from '../../base/services/compile-failure.ts'
import { withError } from '../../base/services/error-lines.ts'
import { spanText } from '../../base/text/relative-time.ts'
import { SecretMask } from '../../base/secrets/secret-mask.ts'
import type { Clock } from '../../base/time.ts'
import {
  type BuildCommand,
  BUILT_FILE,
  BUILT_LIST_NAME,
  type BuiltFile,
  INNER_FOLDER,
  REUSED_STEPS,
  REUSED_STEPS_MAX,
} from '../../bundles/contract/build.ts'
import { USED_INPUTS, USED_INPUTS_NAME } from '../../bundles/contract/repository-files.ts'
import { npmVariables } from '../tool/download-settings.ts'
import type { Preparation } from '../tool/prepare-folder.ts'
import { readSourceBundle } from '../tool/read-source.ts'
import type { BuildProcess, ServiceHost } from '../../runtime/index.ts'
import { builtPath, PYTHON_PACKAGES } from '../../service/index.ts'
import type { EngineBuilds } from './engine/engine-builds.ts'
import { type BuildJob, STRICT_VERSIONS } from '../contract/build.ts'
import type { OutputTail } from '../../deploy/output-tail.ts'
import { pruneCaches, recordOwner, removeCache } from '../build-caches.ts'
import { buildFailure, failedAddon, STALE_LOCK } from './build-failure.ts'
import { buildImage, repackImage } from './build-image.ts'
import { javaCacheVariables } from './java-caches.ts'
import { BOOT_FILE, inputsFile, inputsKey, type PreviousBuildNeeds } from './previous-build.ts'
import type { AppAnswers } from '../contract/probe.ts'
import { askApp, type ProbeRunner, programProbe } from './run-probe.ts'
import { planSteps } from './step-plan.ts'

export interface BuildNeeds extends PreviousBuildNeeds {
  clock: Clock
  host: Pick<ServiceHost, 'runBuildProcess'>
  engine?: EngineBuilds | undefined
  /** The command that starts the build tool, and the files that it needs. */
  tool: { command: readonly string[]; readable: readonly string[] }
  disk: (path: string) => Promise<{ totalBytes: number; freeBytes: number }>
  memoryBytes: number
}

interface BuildPlace {
  /** The real path of the cache. */
  directory: string
  log: OutputTail
  /** Set if the cache has the output already. Another cache may be building meanwhile, and using the engine. */
  onlyPacks?: boolean
}

interface BuildResult {
  files: BuiltFile[]
  answers?: AppAnswers
  used?: string[]
}

const DISK_CHECK_MS = 100
/** A build is stopped before it takes the last of the disk from the services: this much, or a tenth of a small disk. */
const RESERVED_BYTES = 1_024 ** 3
/** The shell's exit code for a missing program. */
const NOT_FOUND = 127
const NO_COMPILER = /gyp ERR!.*(not found: make|find any Python)|make: (g\+\+|cc): No such file/

/** Returns where a build's bundle and layers are, each named after its digest. */
export function outputDirectoryOf(directory: string): string {
  return join(directory, 'output')
}

/**
 * Builds a service in the directory of its cache. The build controls everything in `work`, so this process never opens a file there.
 * @throws {Error} with the cause and the fix; the abort reason
 */
export async function runBuild(
  needs: BuildNeeds,
  job: BuildJob,
  { directory, log, onlyPacks = false, cancelled }: BuildPlace & { cancelled: AbortSignal },
): Promise<BuildResult> {
  const { clock } = needs
  if (process.platform === 'win32') throw new Error('Windows nodes cannot build. Choose others with "build.label"')
  const disks = [dirname(dirname(directory)), ...(job.image && needs.engine ? [await needs.engine.directory()] : [])]
  const limits = new AbortController()
  const late = `it timed out after ${spanText(job.timeoutMs)} and was killed. To allow more time, set "build.timeout"`
  const timeout = clock.after(job.timeoutMs, () => limits.abort(new Error(late)))
  const diskProblem = async (): Promise<Error | undefined> => {
    // The node may not see the engine's directory.
    const all = await Promise.all(disks.map((path) => needs.disk(path).catch(() => [])))
    const { freeBytes } =
      all.flat().find((disk) => disk.freeBytes < Math.min(RESERVED_BYTES, disk.totalBytes / 10)) ?? {}
    if (freeBytes === undefined) return undefined
    const fix = 'Free up space, make the build write less, or choose another node with "build.label"'
    return new Error(`the disk is almost full (${formatBytes(freeBytes)} free), so the build was stopped. ${fix}`)
  }
  let full: Error | undefined
  const checkDisk = async (): Promise<void> => {
    full ??= await diskProblem()
    if (full) limits.abort(full)
  }
  if (!onlyPacks && (await diskProblem()))
    await pruneCaches(dirname(directory), clock.wallMs(), 0, needs.engine).catch(() => {})
  const watch = clock.every(DISK_CHECK_MS, () => void checkDisk())
  try {
    return await build(needs, job, { directory, log, onlyPacks, signal: AbortSignal.any([cancelled, limits.signal]) })
  } catch (error) {
    await checkDisk()
    if (full) await removeCache(directory)
    throw full ?? error
  } finally {
    timeout.cancel()
    watch.cancel()
  }
}

async function build(
  { clock, host, engine, store, fetchBundle, tool, memoryBytes, bootId = '' }: BuildNeeds,
  job: BuildJob,
  { directory, log, onlyPacks, signal }: BuildPlace & { signal: AbortSignal },
): Promise<BuildResult> {
  const work = join(directory, 'work')
  const output = outputDirectoryOf(directory)
  const keyFile = join(directory, 'key')
  const home = join(work, 'home')
  await recordOwner(directory, job.owner ?? job.project)
  for (const path of [work, output]) await mkdir(path, { recursive: true, mode: 0o700 })
  await discardAfterReboot(directory, bootId, log, async () => {
    for (const file of [keyFile, inputsFile(directory, job)]) await rm(file, { force: true })
    if (job.image) await engine?.keepOnly((cache) => cache !== basename(directory))
  })
  const memoryMb = job.memoryMb ?? Math.floor(memoryBytes / 2 / 2 ** 20)
  const mask = new SecretMask(Object.values(job.secrets))
  const own = { npm_config_update_notifier: 'false', HOME: home, TMPDIR: join(work, 'tmp') }
  const run = async (process: Pick<BuildProcess, 'command'> & Partial<BuildProcess>): Promise<number | string> => {
    const exit = await host.runBuildProcess({
      cwd: work,
      env: own,
      path: [],
      writable: [work],
      readable: [],
      memoryMb,
      signal,
      takeOutput: (...streams) => streams.forEach((stream) => log.follow(stream, mask)),
      ...process,
    })
    if (exit.isMemoryShortage) throw new Error('the node ran out of memory. Choose a larger one with "build.label"')
    if (exit.ranOutOfMemory) throw new Error(`it ran out of memory: its limit is ${memoryMb} MB. Raise "build.memory"`)
    return exit.code ?? String(exit.signal)
  }
  const runTool = async (
    args: string[],
    input: () => AsyncIterable<unknown> | unknown[],
    more: Partial<BuildProcess>,
  ) => {
    // The tool notices input that ends early.
    const takeInput: BuildProcess['takeInput'] = (stdin) => void pipeline(input(), stdin).catch(() => {})
    const result = await run({ command: [...tool.command, ...args], readable: tool.readable, takeInput, ...more })
    if (result === 0) return 0

    const reusedSteps = Number(result) - REUSED_STEPS
    if (reusedSteps > 0 && reusedSteps <= REUSED_STEPS_MAX) return reusedSteps
    throw new Error(log.lines.at(-1)?.replace(/\.$/, '') ?? `the build tool ended with ${result}`)
  }
  const finish = async (runProbe: ProbeRunner): Promise<BuildResult> => {
    const files = await builtFiles(output)
    if (!job.probe) return { files }

    log.add([`Asking ${job.probe.framework} for its settings`])
    return { files, answers: await askApp(clock, job.probe, runProbe, signal) }
  }

  await fetchBundle(job.source, signal)
  const sizeBytes = store.get(job.source)?.sizeBytes ?? 0
  const key = await inputsKey(store, job, signal)
  if (onlyPacks) log.add(['Reusing the previous build, which is the same'])
  if (job.image) {
    await rm(inputsFile(directory, job), { force: true })
    if (!engine) throw new Error('it has no container engine. Choose another node with "build.label"')
    const read = (digest: string, reading: AbortSignal) => store.read(digest, 0, reading)
    const place = { cache: basename(directory), work, output, source: { digest: job.source, sizeBytes } }
    const { secrets, salt } = job
    // BuildKit would reuse a step whose secret has changed.
    const isStale = Object.keys(secrets).length > 0 && (await readFile(keyFile, 'utf8').catch(() => salt)) !== salt
    if (isStale) await engine.removeVolume(place.cache)
    await writeFile(keyFile, salt)

    const imageRun = { ...place, read, runTool, secrets, memoryMb, log, signal }
    if (onlyPacks) await repackImage(engine, imageRun, job.image, await builtFiles(output))
    const result = onlyPacks
      ? { files: await builtFiles(output) }
      : await buildImage(engine, imageRun, job.image, finish)

    await writeFile(inputsFile(directory, job), key)
    return result
  }
  const source = (): AsyncIterable<Uint8Array> => store.read(job.source, 0, signal)
  const {
    settings,
    outer,
    steps: workspace,
  } = await readSourceBundle(source(), { digest: job.source, sizeBytes, signal })
  const inRepository = INNER_FOLDER.parse(outer?.within ?? '')
  const root = join(work, 'app', inRepository)
  const folder = join(root, job.folder)
  const { [STRICT_VERSIONS]: strict, ...requested } = job.env
  const packagesKey = hash('sha256', JSON.stringify([job.commands, requested, job.salt]))
  const [, lastPackagesKey] = (await readFile(keyFile, 'utf8').catch(() => '')).split(' ')
  if (!onlyPacks) {
    await rm(keyFile, { force: true })
    const variables = { ...requested, ...job.secrets }
    const { steps, plan } = planSteps(job, requested, workspace, bootId)
    const isRepeated = lastPackagesKey === packagesKey
    const preparation: Preparation = { isRepeated, isStrict: Boolean(strict), within: inRepository, plan }
    const reused = await runTool(
      ['prepare', work, job.source, String(sizeBytes), JSON.stringify(preparation)],
      source,
      {
        env: { ...npmVariables(variables, { root, folder }), ...own },
      },
    )

    const path = [...builtPath(folder, root), join(home, '.local/bin')]
    const runCommand = async ({ line, folder: within, advice }: BuildCommand, given = requested): Promise<void> => {
      const pythonPath = [join(folder, PYTHON_PACKAGES), given['PYTHONPATH']].filter(Boolean).join(':')
      const all = { ...given, ...job.secrets }
      const env = {
        CI: 'true',
        NO_COLOR: '1',
        ...all,
        ...javaCacheVariables(home, all),
        ...own,
        PYTHONPATH: pythonPath,
      }

      log.add([mask.text(`${within}$ ${line}`)])
      const command = ['/bin/sh', '-c', 'cd "$1" && exec /bin/sh -c "$2" 2>&1', 'sh', join(root, within), line]
      const before = log.total
      const result = await run({ command, env, path })
      const printed = log.total > before ? log.lines.slice(before - log.total) : []
      if (result !== 0) throw new Error(failureText(mask.text(line), result, advice, printed))
    }

    for (const [index, command] of job.commands.entries()) {
      const at = steps.findIndex(({ commands }) => commands.includes(index))
      const step = steps[at]
      const isReused = step !== undefined && at < reused
      if (!isReused) await runCommand(command, step?.variables)
      if (step?.commands.at(-1) !== index) continue

      if (isReused) log.add([reuseText(at, command)])
      else await runTool(['record', work, String(at)], () => [], {})
    }
    await writeFile(keyFile, `${key} ${packagesKey}`)
  }
  await runTool(['pack', work, output, job.zstd ? 'zstd' : 'gzip'], () => [settings], { writable: [work, output] })
  const scratch = join(directory, 'probe')
  const result = await finish(programProbe({ work, root, folder, scratch, path: builtPath(folder, root), run }))
  return outer ? { ...result, used: USED_INPUTS.parse(await readResult(output, USED_INPUTS_NAME)) } : result
}

function reuseText(step: number, { folder }: BuildCommand): string {
  if (step === 0) return 'Keeping node_modules, because the packages have not changed'
  return `Keeping the build of ${folder}, because nothing that it reads has changed`
}

/** Builds do not sync their files, so a power cut can leave empty ones in a cache. Steps from before a reboot are never reused. */
async function discardAfterReboot(
  directory: string,
  bootId: string,
  log: OutputTail,
  discard: () => Promise<void>,
): Promise<void> {
  const file = join(directory, BOOT_FILE)
  const recorded = await readFile(file, 'utf8').catch(() => '')
  if (recorded === bootId) return
  if (recorded !== '') log.add(['Not reusing the previous build, because the machine has rebooted since'])
  await discard()
  await writeFile(file, bootId)
}

async function builtFiles(output: string): Promise<BuiltFile[]> {
  return BUILT_FILE.array().parse(await readResult(output, BUILT_LIST_NAME))
}

async function readResult(output: string, name: string): Promise<unknown> {
  const flag = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK
  return JSON.parse(await readFile(join(output, name), { encoding: 'utf8', flag }))
}

function failureText(
  line: string,
  result: number | string,
  advice: string | undefined,
  lines: readonly string[],
): string {
  const failure = `"${cutText(line, 200)}" ${typeof result === 'number' ? `exited with code ${result}` : `was killed by ${result}`}`
  const notFound = lines.map((each) => /([^\s:]+): (?:command )?not found$/.exec(each)?.[1]).findLast(Boolean)
  const missing = lines.at(-1)?.endsWith('No module named pip') ? 'pip' : result === NOT_FOUND ? notFound : undefined
  const vendored =
    missing === 'composer'
      ? '. If the repository contains its vendor folder, set "build: { install: false }" instead'
      : ''
  const install = `${missing} is not installed. Install it on the node or add it to the project's packages, choose another node with "build.label", or add a Dockerfile${vendored}`
  const compile = `${failedAddon(lines) ?? 'A package'} needs a compiler. Run p2p setup for this node again, or install g++, make and python3 on it`
  const fix = lines.some((each) => NO_COMPILER.test(each))
    ? compile
    : (pythonCompileAdvice(lines) ?? (missing && install))
  return fix ? `${withError(failure, lines)}. ${fix}` : buildFailure(failure, lines, [[STALE_LOCK, advice]])
}
