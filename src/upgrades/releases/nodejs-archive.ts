import { createWriteStream } from 'node:fs'
import { open } from 'node:fs/promises'
import { text } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { createGunzip } from 'node:zlib'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { Architecture } from '../../base/system/architecture.ts'
import { BUNDLE_LIMITS, bundleError } from '../../bundles/index.ts'

/** A Node.js for Linux, in a file on this computer. */
export interface NodejsBinary {
  file: string
  version: string
  architecture: Architecture
}

const BINARY = /^(\.\/)?[^/]+\/bin\/node$/
const VERSION_HEADER = /^(\.\/)?[^/]+\/include\/node\/node_version\.h$/
const HEADER_BYTES_MAX = 1_024 * 1_024

const ELF_MAGIC = '\x7fELF'
const ELF_MACHINE_OFFSET = 18
const ELF_MACHINES: Readonly<Record<number, Architecture>> = { 62: 'x64', 183: 'arm64' }

const FIX = 'Use the .tar.gz for Linux on x64 or arm64 from nodejs.org, such as node-v26.15.1-linux-x64.tar.gz.'

/**
 * Extracts the binary from an archive of Node.js. Nothing in the archive is run, because it may be for another platform.
 * @param name what errors call the archive
 * @param file where to write the binary; it is incomplete after an error
 * @throws {DeployError} P2P_BUNDLE_DAMAGED, P2P_BUNDLE_INVALID
 */
export async function extractNodejs(
  archive: AsyncIterable<Uint8Array>,
  { name, file }: { name: string; file: string },
  signal: AbortSignal,
): Promise<NodejsBinary> {
  const { extract } = await import('tar-stream')
  const entries = extract()
  let hasBinary = false
  let version: string | undefined

  const read = async (): Promise<void> => {
    for await (const entry of entries) {
      const { name: path, type, size } = entry.header
      if (type === 'file' && BINARY.test(path) && size <= BUNDLE_LIMITS.fileBytesMax) {
        await pipeline(entry, createWriteStream(file, { mode: 0o700 }), { signal })
        hasBinary = true
      } else if (type === 'file' && VERSION_HEADER.test(path) && size <= HEADER_BYTES_MAX) {
        version = versionIn(await text(entry))
      } else entry.resume()
    }
  }
  try {
    await Promise.all([pipeline(archive, createGunzip(), entries, { signal }), read()])
  } catch (error) {
    signal.throwIfAborted()
    if (error instanceof DeployError || (error instanceof Error && 'syscall' in error)) throw error
    const sentence = `is truncated, or is not a .tar.gz file: ${messageOf(error)}. ${FIX}`
    throw bundleError('P2P_BUNDLE_DAMAGED', 'nodejs-archive', name, sentence, { cause: error })
  }

  const invalid = (fact: string): DeployError =>
    bundleError('P2P_BUNDLE_INVALID', 'not-nodejs', name, `${fact}. ${FIX}`)
  if (!hasBinary) throw invalid('has no bin/node')
  if (version === undefined) throw invalid('does not name its version in include/node/node_version.h')

  const architecture = await architectureOf(file)
  if (architecture === undefined) throw invalid('has a Node.js for another platform')
  return { file, version, architecture }
}

function versionIn(header: string): string | undefined {
  const parts = ['MAJOR', 'MINOR', 'PATCH'].map(
    (part) => new RegExp(`^#define NODE_${part}_VERSION (\\d{1,4})\\s*$`, 'm').exec(header)?.[1],
  )
  return parts.includes(undefined) ? undefined : parts.map(Number).join('.')
}

async function architectureOf(file: string): Promise<Architecture | undefined> {
  const start = Buffer.alloc(ELF_MACHINE_OFFSET + 2)
  const handle = await open(file)
  await handle.read(start).finally(() => handle.close())

  const isElf = start.toString('latin1').startsWith(ELF_MAGIC)
  return isElf ? ELF_MACHINES[start.readUInt16LE(ELF_MACHINE_OFFSET)] : undefined
}
