/*
 * The build tool, a process that does a node's file work for builds. All tasks but unpacking run in the build's sandbox, because the build
 * controls the files that they read. Notes go to standard output, and the cause of a failure to standard error.
 */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { json, text } from 'node:stream/consumers'
import { createGunzip, createZstdDecompress } from 'node:zlib'
import { messageOf } from '../../base/errors.ts'
import { ByteStreamReader } from '../../bundles/archive/byte-reader.ts'
import { BUILD_NOTE_PREFIX, type BuiltImage, type ContextRequest, REUSED_STEPS } from '../../bundles/contract/build.ts'
import { USED_INPUTS_NAME } from '../../bundles/contract/repository-files.ts'
import { reportOwnCrashes, runChild, useCrashExitCode } from '../../platform/os/index.ts'
import type { SourceSettings } from './pack-source.ts'
import type { Preparation } from './prepare-folder.ts'

/** The disk is flushed in the background after this much of compressed layers, so that little is left for the last flush. */
const UNFLUSHED_BYTES_MAX = 16 * 1_024 * 1_024

useCrashExitCode()
reportOwnCrashes('build tool')

const [task, directory = '', ...rest] = process.argv.slice(2)

try {
  if (task === 'prepare') {
    const { prepareFolder } = await import('./prepare-folder.ts')
    const source = { content: process.stdin, digest: rest[0] ?? '', sizeBytes: Number(rest[1]) }
    const reused = await prepareFolder(directory, source, JSON.parse(rest[2] ?? '') as Preparation)
    if (reused > 0) process.exitCode = REUSED_STEPS + reused
  } else if (task === 'record') {
    const { recordStep } = await import('./reusable-steps.ts')
    recordStep(directory, Number(rest[0]))
  } else if (task === 'pack') {
    const { packOutput } = await import('./pack-output.ts')
    const settings = JSON.parse(await text(process.stdin)) as SourceSettings
    const { removeRepositoryFiles } = await import('./track-repository-reads.ts')
    const [output = '', compression] = rest
    const used = removeRepositoryFiles(directory)
    const root = join(directory, 'app', settings.outer?.within ?? '')
    for (const note of await packOutput(root, settings, output, compression === 'zstd'))
      process.stdout.write(`${BUILD_NOTE_PREFIX}${note}\n`)
    if (used) await writeFile(join(output, USED_INPUTS_NAME), JSON.stringify(used))
  } else if (task === 'context') {
    const { prepareContext } = await import('../dockerfile/build-tasks.ts')
    const source = { content: process.stdin, digest: rest[0] ?? '', sizeBytes: Number(rest[1]) }
    // Build arguments may be confidential, and other users can see a command line.
    await prepareContext(directory, source, JSON.parse(process.env['P2P_CONTEXT'] ?? '') as ContextRequest)
  } else if (task === 'image' || task === 'saved-image') {
    const { extractLayers, packBuiltImage } = await import('../dockerfile/build-tasks.ts')
    const [output = ''] = rest
    const built = await (task === 'image' ? json(process.stdin) : extractLayers(directory, process.stdin, output))
    await packBuiltImage(directory, built as BuiltImage, output)
  } else {
    const { unpackLayers } = await import('./layers.ts')
    const input = new ByteStreamReader(process.stdin)
    // Each layer comes from the earlier directory, or else as that many bytes of the input.
    const [earlier = '', ...listed] = rest
    let flushing = Promise.resolve()
    let unflushedBytes = 0
    const layers = listed.map((each) => {
      const [digest = '', size, compression] = each.split(':')
      const decompress = compression === 'zstd' ? createZstdDecompress : createGunzip
      const content = (): AsyncIterable<Uint8Array> => {
        if (unflushedBytes > UNFLUSHED_BYTES_MAX) {
          flushing = flushing.then(flush)
          unflushedBytes = 0
          // Its error is thrown at the end.
          flushing.catch(() => {})
        }
        unflushedBytes += Number(size)
        return Readable.from(input.stream(Number(size), undefined)).compose(decompress({ chunkSize: 1_024 * 1_024 }))
      }
      return { digest, from: size === undefined ? earlier : content }
    })
    await unpackLayers(layers, directory)
    await Promise.all([flushing, flush()])
  }
} catch (error) {
  process.stderr.write(`${messageOf(error)}\n`, () => process.exit(1))
}

async function flush(): Promise<void> {
  if (process.platform !== 'win32') await runChild('sync', process.platform === 'linux' ? ['-f', directory] : [])
}
