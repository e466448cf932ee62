import { createReadStream } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import type { Component } from '../../base/component.ts'
import type { Enrolment } from '../../pki/contract/enrolment.ts'
import { PkiError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { explainSystemError } from '../../base/system/system-errors.ts'
import type { Clock } from '../../base/time.ts'
import { VERSION } from '../../base/version.ts'
import type { CredentialRenewer } from '../../pki/index.ts'
import { systemFiles as files } from '../../platform/index.ts'
import type { Architecture } from '../../base/system/architecture.ts'
import type { MachineInstaller, ReleaseDownload } from '../../api/index.ts'
import { type ForeignArchive, foreignBuild } from '../../upgrades/releases/foreign-build.ts'
import { type NodeLibraries, nodeLibraries } from '../../upgrades/releases/node-libraries.ts'
import { type ReleaseArchive, writeReleaseArchive } from '../../upgrades/releases/release-archive.ts'
import { releaseDirectory } from '../../platform/release-files.ts'

/** Maximum number of concurrent downloads. Any additional machines must retry later. Each download uses a file descriptor and some buffers. */
const DOWNLOADS_MAX = 64
/** A download is aborted if it makes no progress during an interval of this length. */
const STALL_MS_MAX = 5 * 60_000

/** How long a request waits for another architecture's build. The install script gives up on a request that is silent for 30 seconds. */
const BUILD_WAIT_MS = 20_000
/** Approximate sizes of a build, for the script's free space check if this coordinator has no build of its own. */
const TYPICAL_ARCHIVE: ReleaseArchive = { sizeBytes: 70 * 2 ** 20, unpackedBytes: 200 * 2 ** 20, digest: '' }

/** Maps `process.arch` to the output of `uname -m`. */
const MACHINES: Readonly<Record<string, string>> = { x64: 'x86_64', arm64: 'aarch64' }

export interface MachineInstallerNeeds {
  enrolment: Pick<Enrolment, 'checkDownload'>
  identity: Pick<CredentialRenewer, 'keyPins'>
  clock: Clock
  log: Logger
}

/**
 * Lets machines that have nothing installed download the release that this coordinator is running.
 * @param options.directory holds the archives, which are rebuilt on the first request after each start
 */
export function createMachineInstaller(
  needs: MachineInstallerNeeds,
  options: { directory: string },
): MachineInstaller & Component {
  const machine = process.platform === 'linux' ? MACHINES[process.arch] : undefined
  return new ArchiveInstaller(needs, options.directory, machine)
}

class ArchiveInstaller implements MachineInstaller, Component {
  readonly name = 'machine installer'
  readonly #stopped = new AbortController()
  readonly #needs: MachineInstallerNeeds
  readonly #directory: string
  /** Undefined if this coordinator's Node.js runs on none of the supported machines. */
  readonly #machine: string | undefined
  readonly #foreign = new Map<Architecture, Promise<ForeignArchive>>()
  #archive: Promise<ReleaseArchive> | undefined
  #libraries: NodeLibraries | undefined
  #downloads = 0

  constructor(needs: MachineInstallerNeeds, directory: string, machine: string | undefined) {
    this.#needs = needs
    this.#directory = directory
    this.#machine = machine
  }

  async start(): Promise<void> {}

  /** Cancels any archive build in progress. */
  async stop(): Promise<void> {
    this.#stopped.abort(new PkiError('P2P_PKI_BUSY', 'This coordinator is stopping. Try again soon'))
    await Promise.allSettled([this.#archive, ...this.#foreign.values()])
  }

  keyPins(): Promise<string[]> {
    return this.#needs.identity.keyPins()
  }

  async obstacle(): Promise<string | undefined> {
    if (this.#machine === undefined) return undefined
    const { ofSystem } = await this.#requiredLibraries()
    if (ofSystem.length === 0) return undefined
    const [first, ...others] = ofSystem
    const what = others.length === 0 ? first : `${first} and ${others.length} more`
    return `The one-line install is unavailable because this coordinator runs a system-specific build of Node.js that needs ${what}. To enable the one-line install, run the coordinator from the Debian package or the archive, or with Node.js from https://nodejs.org.`
  }

  async script(address: string): Promise<string> {
    const blocker = await this.obstacle()
    if (blocker !== undefined) return `echo '${blocker}' >&2; exit 1\n`
    const [archive, pins, text, shared] = await Promise.all([
      this.#machine === undefined ? TYPICAL_ARCHIVE : this.#archiveOnce(),
      this.#needs.identity.keyPins(),
      readFile(join(releaseDirectory(), 'templates', 'install', 'install.sh'), 'utf8'),
      readFile(join(releaseDirectory(), 'templates', 'install', 'machine.sh'), 'utf8'),
    ])
    const { loader = '/' } = this.#machine === undefined ? {} : await this.#requiredLibraries()
    const values: Readonly<Record<string, string>> = {
      MACHINE: shared,
      ADDRESS: address,
      PINS: pins.join(';'),
      VERSION,
      SYSTEM: this.#machine === undefined ? '' : `Linux ${this.#machine}`,
      LOADER: loader,
      DIGEST: archive.digest,
      ARCHIVE_KB: String(Math.ceil(archive.sizeBytes / 1_024)),
      UNPACKED_KB: String(Math.ceil(archive.unpackedBytes / 1_024)),
    }
    return text.replace(/@([A-Z_]+)@/g, (_, name: string) => values[name] as string)
  }

  async download(credential: string, architecture?: Architecture): Promise<ReleaseDownload> {
    await this.#needs.enrolment.checkDownload(credential)
    return this.release(architecture)
  }

  async release(architecture?: Architecture): Promise<ReleaseDownload> {
    const isOwn = this.#machine !== undefined && (architecture ?? process.arch) === process.arch
    const { file, sizeBytes, digest } = isOwn
      ? { ...(await this.#archiveOnce()), file: this.#file() }
      : await this.#foreignBuild(architecture ?? (process.arch === 'arm64' ? 'arm64' : 'x64'))
    if (this.#downloads >= DOWNLOADS_MAX) {
      throw new PkiError(
        'P2P_PKI_BUSY',
        `Too many concurrent downloads: ${DOWNLOADS_MAX} machines are downloading P2P Core. Try again soon`,
      )
    }
    return { sizeBytes, digest, content: this.#read(file) }
  }

  /** Starts the build if necessary. A failure is reported to one request, and the next request tries again. */
  async #foreignBuild(architecture: Architecture): Promise<ForeignArchive> {
    const { clock, log } = this.#needs
    let build = this.#foreign.get(architecture)
    if (!build) {
      build = foreignBuild(architecture, this.#directory, this.#stopped.signal)
      this.#foreign.set(architecture, build)
      build.then(
        ({ file, digest }) => log.info('Prepared install archive for new machines', { file, digest }),
        (error: unknown) => log.warning('Failed to prepare install archive for new machines', { error }),
      )
    }
    const late = Promise.withResolvers<undefined>()
    const limit = clock.after(BUILD_WAIT_MS, () => late.resolve(undefined))
    try {
      const ready = await Promise.race([build, late.promise])
      if (ready) return ready
    } catch (error) {
      if (this.#foreign.get(architecture) === build) this.#foreign.delete(architecture)
      throw error
    } finally {
      limit.cancel()
    }
    throw new PkiError(
      'P2P_PKI_BUSY',
      `The coordinator is still fetching the build for ${architecture}. Try again soon`,
    )
  }

  #read(file: string): Readable {
    const content = createReadStream(file, { highWaterMark: 256 * 1_024 })
    let checkedBytes = 0
    const limit = this.#needs.clock.every(STALL_MS_MAX, () => {
      if (content.bytesRead === checkedBytes) content.destroy()
      checkedBytes = content.bytesRead
    })
    this.#downloads++
    content.once('close', () => {
      limit.cancel()
      this.#downloads--
    })
    return content
  }

  #file(): string {
    return join(this.#directory, 'p2p-core.tar.gz')
  }

  async #requiredLibraries(): Promise<NodeLibraries> {
    return (this.#libraries ??= await nodeLibraries())
  }

  /** Builds the archive once. It cannot become stale, because an upgrade replaces the process. */
  #archiveOnce(): Promise<ReleaseArchive> {
    this.#archive ??= this.#buildArchive().catch((error: unknown) => {
      this.#archive = undefined
      if (this.#stopped.signal.aborted) throw error
      const failure = explainSystemError(error, this.#directory)
      this.#needs.log.error('Failed to build install archive for new machines', { error: failure })
      throw failure
    })
    return this.#archive
  }

  async #buildArchive(): Promise<ReleaseArchive> {
    await files.makeDirectory(this.#directory)
    // Write to a new file, because a download may still be reading the old one.
    const unfinished = `${this.#file()}.new`
    await files.removeTree(unfinished)
    const archive = await writeReleaseArchive(unfinished, await this.#requiredLibraries(), this.#stopped.signal)
    await files.rename(unfinished, this.#file())
    this.#needs.log.info('Built install archive for new machines', { bytes: archive.sizeBytes, digest: archive.digest })
    return archive
  }
}
