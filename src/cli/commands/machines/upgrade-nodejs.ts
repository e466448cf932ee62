import { createReadStream, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { usageError } from '../../../base/errors.ts'
import type { Architecture } from '../../../base/system/architecture.ts'
import { fileOnDisk, generatedFile, type PackedFile } from '../../../bundles/index.ts'
import type { CliContext } from '../../../client/context.ts'
import { plain } from '../../../client/terminal/style.ts'
import { bundledNodejsPath, INSTALLED_NODEJS } from '../../../upgrades/contract/nodejs.ts'
import { extractNodejs, type NodejsBinary } from '../../../upgrades/releases/nodejs-archive.ts'
import { NodejsDownloads } from '../../../upgrades/releases/nodejs-downloads.ts'

/** The Node.js that `--nodejs` names. */
export interface NodejsChoice {
  /** A full version, or `installed`. */
  version: string
  /** @throws {CliError} P2P_CLI_USAGE if there is no build for one of the architectures */
  requireBuilds(architectures: readonly Architecture[]): void
  /** Returns the files to add to the release's bundle. */
  files(architectures: readonly Architecture[], signal: AbortSignal): Promise<PackedFile[]>
}

const VERSION = /^v?(\d{1,4}(?:\.\d{1,4}\.\d{1,4})?)$/

/**
 * Finds out which version the values of `--nodejs` mean. Archives are downloaded later, once the nodes' architectures are known.
 * @param directory a temporary directory for the binaries
 */
export async function chooseNodejs(
  cli: CliContext,
  values: readonly string[],
  directory: string,
  signal: AbortSignal,
): Promise<NodejsChoice> {
  const [first = ''] = values
  if (values.length > 1 && values.some((value) => VERSION.test(value) || value === INSTALLED_NODEJS))
    throw usageError('--nodejs was given more than once. Name one version, or one archive for each architecture')

  const version = VERSION.exec(first)?.[1]
  if (version !== undefined) return fromDownloads(cli, version, directory, signal)
  if (first !== INSTALLED_NODEJS) return fromArchives(cli, values, directory, signal)

  const marker = generatedFile(bundledNodejsPath(INSTALLED_NODEJS), new Uint8Array())
  return { version: INSTALLED_NODEJS, requireBuilds: () => {}, files: async () => [marker] }
}

async function fromDownloads(
  cli: CliContext,
  requested: string,
  directory: string,
  signal: AbortSignal,
): Promise<NodejsChoice> {
  const downloads = new NodejsDownloads(cli.environment)
  const nodejsRelease = await downloads.find(requested, signal)
  const { version, checksums } = nodejsRelease
  if (version !== requested) cli.stderr.write(`The newest release of Node.js ${requested} is ${version}\n`)

  return {
    version,
    requireBuilds(architectures) {
      const missing = architectures.find((each) => !checksums.has(each))
      if (missing) throw usageError(`Node.js ${version} has no build for Linux on ${missing}. Choose another version`)
    },
    async files(architectures, downloadSignal) {
      const files: PackedFile[] = []
      for (const architecture of architectures) {
        cli.stderr.write(`Downloading Node.js ${version} for Linux on ${architecture} from ${downloads.host}\n`)
        const target = { architecture, file: join(directory, architecture) }
        files.push(packed(await downloads.download(nodejsRelease, target, downloadSignal)))
      }
      return files
    },
  }
}

async function fromArchives(
  cli: CliContext,
  names: readonly string[],
  directory: string,
  signal: AbortSignal,
): Promise<NodejsChoice> {
  const binaries: NodejsBinary[] = []
  for (const [index, name] of names.entries()) {
    const path = resolve(cli.workingDirectory, name)
    if (statSync(path, { throwIfNoEntry: false })?.isFile() !== true) {
      const expected = 'one version such as 26 or 26.15.1, "installed", or a .tar.gz of Node.js for each architecture'
      throw usageError(`Invalid --nodejs "${plain(name)}": no such file. Expected ${expected}`)
    }
    binaries.push(await extractNodejs(createReadStream(path), { name, file: join(directory, `${index}`) }, signal))
  }

  const [version = '', ...others] = new Set(binaries.map((binary) => binary.version))
  if (others.length > 0)
    throw usageError(
      `The archives have Node.js ${[version, ...others].join(' and ')}. Use the same version for each architecture`,
    )

  const byArchitecture = new Map(binaries.map((binary) => [binary.architecture, binary]))
  const binaryFor = (architecture: Architecture): NodejsBinary => {
    const binary = byArchitecture.get(architecture)
    if (binary) return binary
    const fix = `Add --nodejs node-v${version}-linux-${architecture}.tar.gz, or choose the nodes with --node`
    throw usageError(`A node runs on ${architecture}, but no archive is for that architecture. ${fix}`)
  }
  return {
    version,
    requireBuilds: (architectures) => architectures.forEach(binaryFor),
    files: async (architectures) => architectures.map(binaryFor).map(packed),
  }
}

function packed({ architecture, file }: NodejsBinary): PackedFile {
  // Windows has no mode that could be copied.
  return { ...fileOnDisk(bundledNodejsPath(architecture), file, statSync(file)), isExecutable: true }
}
