import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { systemCode } from '../../base/system/system-errors.ts'
import { startChild } from '../../platform/os/index.ts'
import { bundleError } from '../archive/bundle-error.ts'
import { type BundleOutput, isZstdLayer, LISTS_FOLDER, OUTPUT_FOLDER } from '../contract/build.ts'
import { imageFailure } from '../image/image-failure.ts'

/** @throws {DeployError} if the output has native code for another platform, which no retry would change */
export function requirePlatform({ platform }: BundleOutput): void {
  const own = `${process.platform}/${process.arch}`
  if (platform === undefined || platform === own) return
  const sentence = `has native code for ${platform}, but this node is ${own}. Set "label" so that the service is built and run on one kind of machine.`
  throw imageFailure(bundleError('P2P_BUNDLE_INVALID', 'platform', undefined, sentence))
}

interface InstallNeeds {
  /** Streams a layer, and waits for it if it has not arrived yet. It must fail once the installation is aborted. */
  read: (layer: BundleOutput['layers'][number]) => AsyncIterable<Uint8Array>
  /** The command that starts the build tool. */
  tool: readonly string[]
}

/**
 * Writes layers durably into a bundle's directory.
 * @param earlier the directory of the service's previous bundle, whose files are shared where the layers are the same
 */
export async function installOutput(
  needs: InstallNeeds,
  { layers }: Pick<BundleOutput, 'layers'>,
  { directory, earlier }: { directory: string; earlier: string | undefined },
  signal: AbortSignal,
): Promise<void> {
  const shared = earlier === undefined ? [] : await readdir(join(earlier, LISTS_FOLDER)).catch(() => [])
  try {
    await unpack(needs, layers, { directory, earlier, shared })
  } catch (error) {
    if (shared.length === 0 || signal.aborted) throw error
    // The earlier files may have been changed or removed.
    for (const name of [OUTPUT_FOLDER, LISTS_FOLDER]) await rm(join(directory, name), { recursive: true, force: true })
    await unpack(needs, layers, { directory, earlier, shared: [] })
  }
}

async function unpack(
  { read, tool: [program = '', ...args] }: InstallNeeds,
  layers: BundleOutput['layers'],
  { directory, earlier = '', shared }: { directory: string; earlier: string | undefined; shared: readonly string[] },
): Promise<void> {
  const listed = layers.map((layer) =>
    shared.includes(layer.digest)
      ? layer.digest
      : `${layer.digest}:${layer.sizeBytes}:${isZstdLayer(layer) ? 'zstd' : 'gzip'}`,
  )
  const child = startChild(program, [...args, 'unpack', directory, earlier, ...listed], {
    stdio: ['pipe', 'ignore', 'pipe'],
    windowsHide: true,
  })
  const content = async function* (): AsyncGenerator<Uint8Array> {
    for (const layer of layers) if (!shared.includes(layer.digest)) yield* read(layer)
  }
  const sending = pipeline(content, child.stdin).catch((error: unknown) => {
    // The tool reports why it has stopped reading.
    if (/^(EPIPE|ERR_STREAM_PREMATURE_CLOSE)$/.test(systemCode(error) ?? '')) return undefined
    child.kill('SIGKILL')
    return error
  })
  const [{ code }, cause, failure] = await Promise.all([child.closed, text(child.stderr), sending])
  if (failure !== undefined) throw failure
  if (code === 0) return
  const sentence = `could not be unpacked: ${cause.trim().slice(0, 500) || 'the process was killed'}`
  throw imageFailure(bundleError('P2P_BUNDLE_INVALID', 'layers', undefined, sentence))
}
