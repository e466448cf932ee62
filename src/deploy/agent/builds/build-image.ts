import { createReadStream } from 'node:fs'
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { finished } from 'node:stream/promises'
import { cutText } from '../../../base/cut-text.ts'
import { SecretMask } from '../../../base/secret-mask.ts'
import {
  CONTEXT_ARCHIVE,
  type ContextRequest,
  ENGINE_DOCKERFILE,
  type ImageBuild,
} from '../../../bundles/contract/build.ts'
import { imageArchive, parseImageConfig, readBundle, withPlatformArguments } from '../../../bundles/index.ts'
import type { BuildProcess, EngineBuilds } from '../../../service/index.ts'
import type { OutputTail } from '../output-tail.ts'

export interface ImageBuildRun {
  /** The name of the cache that the build belongs to. */
  cache: string
  work: string
  output: string
  source: { digest: string; sizeBytes: number }
  /** Reads the source or a layer. */
  read: (digest: string, signal: AbortSignal) => AsyncIterable<Uint8Array>
  /** Runs the build tool in the sandbox. */
  runTool: (args: string[], input: () => AsyncIterable<unknown>, more: Partial<BuildProcess>) => Promise<unknown>
  memoryMb: number
  log: OutputTail
  signal: AbortSignal
}

/** The exit code of a step that was killed, which the kernel does at the memory limit. */
const KILLED = 137
/** Messages of the engine that say nothing about the Dockerfile. */
const NOISE = /^( ---> (Running in )?\w{12}|( ---> )?Remov\w+ intermediate container \w+|Successfully built \w+)\n$/

/** Has the node's engine build the Dockerfile of a source bundle, and packs the image into the build's output directory. */
export async function buildImage(engine: EngineBuilds, run: ImageBuildRun, image: ImageBuild): Promise<void> {
  const { work, output, signal } = run
  const empty = async (path: string): Promise<void> => {
    await rm(path, { recursive: true, force: true })
    await mkdir(path, { mode: 0o700 })
  }
  for (const path of [work, output]) await empty(path)
  try {
    const id = await runEngine(engine, run, image)
    await rm(join(work, CONTEXT_ARCHIVE))
    const saved = await engine.save(id, signal)
    await run.runTool(['image', work, output], () => saved, { writable: [work, output] }).finally(() => saved.destroy())
  } finally {
    await empty(work)
  }
}

/** @returns the image's ID */
async function runEngine(engine: EngineBuilds, run: ImageBuildRun, image: ImageBuild): Promise<string> {
  const { cache, work, source, log, memoryMb, signal } = run
  const content = (): AsyncIterable<Uint8Array> => run.read(source.digest, signal)
  const { bases = [], image: planned } = await readBundle(content(), { ...source, signal, skips: () => true })
  const tags: string[] = []
  for (const base of bases) {
    const { id, platform } = parseImageConfig(base.config)
    const archive = (tag: string, loading: AbortSignal) =>
      imageArchive(base, tag, ({ digest }) => run.read(digest, loading))
    const { tag, hasTriggers } = await engine.loadBase(cache, { bundle: id, id, platform, archive }, signal)
    // The engine may read a configuration differently from the build tool.
    if (hasTriggers)
      throw new Error(`${base.name} has ONBUILD instructions, which a node does not run. Choose another image`)
    tags.push(tag)
  }
  const request: ContextRequest = { args: image.args, label: engine.labelOf(cache), tags }
  await run.runTool(['context', work, source.digest, String(source.sizeBytes)], content, {
    env: { P2P_CONTEXT: JSON.stringify(request) },
  })
  const readable = (text: string): string =>
    tags.reduce((result, tag, index) => result.replaceAll(tag, bases[index]?.name ?? tag), text)
  const text = new PassThrough()
  log.follow(text, new SecretMask([]))
  const { stages, failure } = await engine
    .run({
      context: createReadStream(join(work, CONTEXT_ARCHIVE)),
      dockerfile: ENGINE_DOCKERFILE,
      args: withPlatformArguments(image.args, parseImageConfig(planned?.config ?? '').platform),
      labels: image.labels,
      usesCache: image.cache ?? true,
      memoryMb,
      onOutput: (part) => void (NOISE.test(part) || text.write(readable(part))),
      signal,
    })
    .finally(() => finished(text.end()))
  if (failure) {
    const reason = cutText(readable(failure.message).replaceAll(/\s+/g, ' '), 600)
    if (failure.code === KILLED)
      throw new Error(`${reason}. It has probably run out of memory: its limit is ${memoryMb} MB. Raise "build.memory"`)
    const isMissing = /not found in build context|no source files/.test(reason)
    throw new Error(isMissing ? `${reason}. A node's build gets no files that git or .dockerignore ignores` : reason)
  }
  await engine.keepOnly((other, name) => other !== cache || [...stages, ...tags].includes(name))
  return stages.at(-1) as string
}
