import { hash } from 'node:crypto'
import { mkdir, readdir, rm, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { messageOf, UnknownOutcome } from '../../base/errors.ts'
import { runsProgram } from '../../base/services/service-name.ts'
import { dataDirectoryOf, type ServiceSpec, systemTools, volumesFileOf } from '../../runtime/index.ts'
import type { BackupFormat } from '../contract/service-backups.ts'
import { isOfDisk } from '../../data/directories/data-names.ts'
import type { DataImport } from '../../data/directories/data-imports.ts'
import { replaceData } from '../../data/directories/replace-data.ts'
import type { ServiceData } from '../../data/directories/service-data.ts'
import type { DumpRestore } from '../../databases/agent/node-databases.ts'
import type { RecoveryInput } from '../../databases/engines/engine.ts'
import { engineOfFormat, physicalBackupsOf } from '../../databases/engines/engines.ts'
import { withLibrary } from '../../databases/engines/library.ts'
import { engineOf, holdsDatabase, volumesBesideDatabase } from '../../databases/engines/recognition.ts'
import { loadWith } from '../../databases/engines/script.ts'
import { isolated, isolationGap, NO_PRIVATE_NETWORK } from '../../databases/engines/isolation.ts'
import { openPrivateNetwork } from '../../databases/engines/private-network.ts'
import { checkTestRestore } from './restore-check.ts'
import { TemporaryServer, type TemporaryServerNeeds } from '../../databases/engines/temporary-server.ts'
import { loadObjects, type ObjectSources, testObjects } from './object-backups.ts'

const TEMPORARY_PREFIX = 'p2p-restore-'
const INIT_SCRIPTS = '/docker-entrypoint-initdb.d'
const WITHOUT_ISOLATION = 'restore with --without-isolation'
const TEMPORARY_NAME = /^p2p-restore-[\da-f]{12}(?:-data|-rest|-dump|-old)?$/

export interface BackupRestorerNeeds extends TemporaryServerNeeds {
  data: ServiceData
  stateDirectory: string
  /** Stops every service that uses a data directory meanwhile. See `ServiceHost.whileStopped`. */
  whileStopped(directory: string, work: () => Promise<void>, undo?: () => Promise<void>): Promise<string | undefined>
}

/** A backup, and the service that it is restored for. */
export interface Restore extends RecoveryInput {
  spec: ServiceSpec
  sizeBytes?: number | undefined
  /** Set if a bucket needs other backups too. */
  objects?: ObjectSources | undefined
  onNotes?: (notes: readonly string[]) => void
  isIsolated: boolean
  /** Runs in the temporary server after the load. */
  check?: (server: TemporaryServer) => Promise<void>
  /** Whether the service can run without other services. */
  isSelfContained: boolean
  /** Rejects if the backup is unavailable. */
  requireBackup(): Promise<void>
}

/** A temporary server, and its counterpart of the data directory that is being restored. */
interface Workspace {
  server: TemporaryServer
  directory: string
  hasOwnNetwork: boolean
  /** Why the server is not isolated, although it should be. */
  gap: string | undefined
}

/**
 * Restores backups. The new data directory is always built beside the one in use, and replaces it only when it is complete. A dump is therefore
 * loaded into a temporary server, and a test restore is the same without the last step.
 */
export class BackupRestorer {
  readonly #needs: BackupRestorerNeeds

  constructor(needs: BackupRestorerNeeds) {
    this.#needs = needs
  }

  /** Deletes the data of temporary servers that a crash left behind. */
  async discardLeftovers(): Promise<void> {
    for (const name of await this.#needs.data.services()) if (TEMPORARY_NAME.test(name)) await this.#discard(name)
  }

  /**
   * Builds the new data directory beside the one in use, as unused data.
   * @param isHeld whether the services that use the directory are stopped
   * @returns the directory's key, or undefined if they must be stopped first
   */
  async stage(restore: Restore, isHeld: boolean): Promise<string | undefined> {
    const incoming = await this.#beginImport(restore)
    try {
      return await this.#unpack(restore, incoming, async (unpack, needsStop) =>
        needsStop && !isHeld ? undefined : unpack().then(() => incoming.keep()),
      )
    } finally {
      await incoming.discard()
    }
  }

  /** Replaces a database's data with an imported dump. @returns notes for the user @throws see {@link replaceData} */
  async restoreDump({ spec, format, read, signal, ...options }: DumpRestore): Promise<string[]> {
    const restore = { ...restoreOfFile(spec, format, read, signal), ...options }
    const { directory } = restore.task
    const whileStopped = (work: () => Promise<void>, undo: () => Promise<void>) =>
      this.#needs.whileStopped(directory, work, undo)

    const incoming = await this.#beginImport(restore)
    const { previous, failure } = await this.#unpack(restore, incoming, (unpack, needsStop) =>
      replaceData(incoming, { unpack, needsStop, whileStopped, signal }),
    ).finally(() => incoming.discard())

    if (failure !== undefined) throw new UnknownOutcome(`The service is not running. ${failure}`)
    return previous === undefined
      ? []
      : [`The previous data is kept. To restore or delete it, see: p2p data ${directory}`]
  }

  async #beginImport({ task: { directory }, spec }: Restore): Promise<DataImport> {
    await this.#declareVolumes(spec, directory, directory)
    return this.#needs.data.beginImport(directory)
  }

  /** Gives `use` the function that fills the import, and tells it whether the services must be stopped meanwhile. */
  async #unpack<T>(
    restore: Restore,
    incoming: DataImport,
    use: (unpack: () => Promise<void>, needsStop: boolean) => Promise<T>,
  ): Promise<T> {
    const { clock, data, stateDirectory } = this.#needs
    const { task, spec } = restore
    const { directory, format } = task
    if (format === 'files')
      return use(() => incoming.unpack(restore.read(), clock.wallMs(), { freesChunks: true }), incoming.needsStop)
    if (format === 'objects') return use(() => this.#unpackObjects(restore, incoming), incoming.needsStop)
    const volumes = spec.manifest.container
      ? foldersIn(directory, spec, volumesBesideDatabase(spec))
      : await entriesBeside(dataDirectoryOf(stateDirectory, directory), task.server?.path)
    // A repository may hold a database's dump even for a directory that has only its other volumes.
    const keepsAll = format === 'dump' || !holdsDatabase(directory, spec, spec)
    const keepsFiles = (keepsAll || volumes.length > 0) && (await data.has(directory))
    return this.#withWorkspace(restore, async (workspace) => {
      if (workspace.gap !== undefined)
        throw new Error(
          `The backup must be loaded into a temporary server, which cannot be isolated: ${workspace.gap}. Fix that, or ${WITHOUT_ISOLATION}`,
        )
      const load = async (): Promise<void> => {
        // A dump may cover only a part of the directory, such as a database next to uploads.
        if (keepsFiles)
          await this.#fill(
            workspace.directory,
            data.archive(directory, () => {}, keepsAll ? {} : { volumes }),
          )
        await this.#load(restore, workspace).finally(() => workspace.server.stop())
        // The user's command may have made links to the temporary directory, which an archive leaves out.
        if (format !== 'dump' && (await incoming.take(workspace.directory))) return
        await incoming.unpack(
          data.archive(workspace.directory, () => {}),
          clock.wallMs(),
        )
      }
      // Otherwise the temporary server may need the service's ports, sockets or lock files.
      const isApart = workspace.hasOwnNetwork && restore.isIsolated && spec.permissions.write.length === 0
      const needsStop = incoming.needsStop || format === 'dump' || keepsFiles || !isApart
      if (needsStop) await restore.requireBackup()
      return use(load, needsStop)
    })
  }

  #unpackObjects(restore: Restore, incoming: DataImport): Promise<void> {
    const { clock, data } = this.#needs
    return this.#withEmptyDirectory(restore, async (directory) => {
      const { notes } = await loadObjects(this.#needs, withSources(restore), directory)
      restore.onNotes?.(notes)
      if (await incoming.take(directory)) return

      const archive = data.archive(directory, () => {})
      await incoming.unpack(archive, clock.wallMs())
    })
  }

  /** A bucket needs no workspace: its server runs no code of the user's, and the node itself must reach it. */
  async #withEmptyDirectory<T>({ task }: Restore, work: (directory: string) => Promise<T>): Promise<T> {
    const directory = temporaryNameOf(task.directory)
    await this.#discard(directory)
    return work(directory).finally(() => this.#discard(directory))
  }

  /** @returns what was tested */
  verify(restore: Restore, mayStart: boolean): Promise<string> {
    if (restore.task.format === 'objects')
      return this.#withEmptyDirectory(restore, (directory) =>
        testObjects(this.#needs, withSources(restore), directory, mayStart),
      )

    return this.#withWorkspace(restore, async (workspace) => {
      const { task, spec, signal } = restore
      const obstacle = mayStart ? await whyNotTested(restore, workspace) : 'verify is set to read'
      if (task.format === 'files') await this.#fill(workspace.directory, restore.read(), { freesChunks: true })
      else if (obstacle === undefined) await this.#load(restore, workspace)
      else for await (const _ of restore.read()) signal.throwIfAborted()
      if (obstacle !== undefined) {
        const untested = `completely. No temporary server was started, because ${obstacle}`
        if (task.format === 'files') return `Unpacked ${untested}`
        return `Read ${untested}${workspace.gap === undefined ? '' : `. On this node, you can only ${WITHOUT_ISOLATION}`}`
      }
      await workspace.server.stop()
      await workspace.server.start(engineOf(spec) !== undefined, signal)
      const contents = await checkTestRestore(workspace.server.run, restore)
      return `Restored into a temporary server, which became healthy${contents}`
    })
  }

  async #load(restore: Restore, { server, directory, hasOwnNetwork }: Workspace): Promise<void> {
    const { task, spec, signal, isSelfContained } = restore
    const dumps = engineOfFormat(task.format)?.dumps
    const physical = physicalBackupsOf(task.format)
    const isDatabase = engineOf(spec) !== undefined
    const hasPorts = Object.keys(spec.manifest.ports ?? {}).length > 0
    // The user's command may talk to the service's own server.
    const needsServer = dumps !== undefined || isDatabase || (hasPorts && hasOwnNetwork && isSelfContained)
    try {
      if (physical) await physical.recover(server, restore, hasOwnNetwork)
      else if (needsServer && runsProgram(spec.kind)) await server.start(isDatabase, signal)
      if (spec.manifest.managedDatabase && dumps)
        await server.run({ title: 'The check of the server', line: withLibrary(spec.manifest, 'verify_soon'), signal })
      if (dumps?.loadsOffline) await server.stop()
      if (!physical) await (dumps?.load ?? loadWith(task.load ?? ''))(server.run, restore)
      await restore.check?.(server)
    } catch (error) {
      const { write, privileges = [] } = spec.permissions
      if (!restore.isIsolated || (write.length === 0 && privileges.length === 0 && !spec.uses)) throw error
      throw new Error(
        `${messageOf(error)}. The temporary server has no write grants, privileges or uses. If it needs them, ${WITHOUT_ISOLATION}`,
        { cause: error },
      )
    }
    if (!(await this.#needs.data.has(directory)))
      throw new Error('The load command wrote nothing to the data directory')
  }

  async #fill(
    directory: string,
    archive: AsyncIterable<Uint8Array>,
    options?: { freesChunks: boolean },
  ): Promise<void> {
    const incoming = await this.#needs.data.beginImport(directory)
    await incoming.unpack(archive, this.#needs.clock.wallMs(), options)
    await incoming.commit()
  }

  async #withWorkspace<T>(restore: Restore, work: (workspace: Workspace) => Promise<T>): Promise<T> {
    const { task, spec, isIsolated } = restore
    const name = temporaryNameOf(task.directory)
    const directory = task.directory === spec.name ? name : `${name}-data`
    const directoryFor = (real: string): string =>
      real === task.directory ? directory : real === spec.name ? name : `${name}-rest`
    const volumes = Object.entries(spec.volumes ?? {}).map(
      ([local, volume]) => [local, { ...volume, directory: directoryFor(volume.directory) }] as const,
    )
    const discard = async (): Promise<void> => {
      for (const each of [name, `${name}-data`, `${name}-rest`]) await this.#discard(each)
    }
    await discard()
    const isContainer = spec.kind === 'container'
    const changesUser = spec.manifest.user !== undefined && process.getuid?.() === 0
    const hasSandbox = (await systemTools()).bwrap !== undefined
    const network = isContainer ? undefined : await openPrivateNetwork(changesUser)
    const moved = { ...spec, manifest: manifestFor(restore), volumes: Object.fromEntries(volumes) }
    const server = new TemporaryServer(this.#needs, name, isIsolated ? isolated(moved) : moved, network)
    const gap = isIsolated ? isolationGap(spec, { hasPrivateNetwork: network !== undefined, hasSandbox }) : undefined
    try {
      await this.#declareVolumes(spec, task.directory, directory)
      return await work({ server, directory, hasOwnNetwork: isContainer || network !== undefined, gap })
    } finally {
      await server.stop().finally(() => network?.close())
      await discard()
    }
  }

  /** Marks a directory as holding container volumes, as the container's first start would, so that an import keeps the owners of the files. */
  async #declareVolumes(spec: ServiceSpec, real: string, directory: string): Promise<void> {
    const folders = foldersIn(real, spec, spec.manifest.container?.volumes)
    if (folders.length === 0) return
    const path = dataDirectoryOf(this.#needs.stateDirectory, directory)
    await mkdir(path, { recursive: true, mode: 0o700 })
    await writeFile(volumesFileOf(path), `${folders.join('\n')}\n`, { flag: 'wx', flush: true }).catch(
      (error: NodeJS.ErrnoException) => {
        if (error.code !== 'EEXIST') throw error
      },
    )
  }

  async #discard(name: string): Promise<void> {
    const { data, stateDirectory } = this.#needs
    await data.recoverImport(name)
    for (const unused of await data.listUnused(name)) await data.deleteUnused(unused)
    await rm(dirname(dataDirectoryOf(stateDirectory, name)), { recursive: true, force: true })
  }
}

/** Describes a dump that comes from a file instead of a repository, for the service that it is of. */
export function restoreOfFile(
  spec: ServiceSpec,
  format: BackupFormat,
  read: Restore['read'],
  signal: AbortSignal,
): Restore {
  const directories = [spec.name, ...Object.values(spec.volumes ?? {}).map(({ directory }) => directory)]
  const task = { directory: directories.find((each) => holdsDatabase(each, spec, spec)) ?? spec.name, id: '', format }
  const nothing = async (): Promise<undefined> => undefined
  const fixed = { isOtherService: false, isIsolated: true, isSelfContained: true }
  return { ...fixed, task, spec, read, signal, requireBackup: nothing, openLog: nothing }
}

function withSources(restore: Restore): Restore & ObjectSources {
  return { ...restore, archives: [{ isWhole: true, read: () => restore.read() }], ...restore.objects }
}

/** Names the temporary server for a data directory. A node deletes whatever begins like this when it starts. */
export function temporaryNameOf(directory: string): string {
  return TEMPORARY_PREFIX + hash('sha256', directory).slice(0, 12)
}

/** Returns the folders that a data directory has for some of a container's volumes. */
function foldersIn(
  directory: string,
  { name, volumes = {} }: ServiceSpec,
  mounted: Readonly<Record<string, string>> = {},
): string[] {
  return Object.values(mounted)
    .map((local) => volumes[local] ?? { directory: name, folder: local })
    .flatMap((volume) => (volume.directory === directory ? volume.folder : []))
}

/** Lists what a program keeps in its data directory outside PGDATA. @param path of PGDATA within it */
export async function entriesBeside(directory: string, path = ''): Promise<string[]> {
  const names = path === '' ? [] : await readdir(directory).catch(() => [])
  return names.filter((name) => name !== path.split('/', 1)[0] && !isOfDisk(name))
}

/** Init scripts are hidden if a load cannot drop what they create. Another service needs them for its own users. */
function manifestFor({ task, spec: { manifest }, isOtherService }: Restore): ServiceSpec['manifest'] {
  const { container } = manifest
  if (!engineOfFormat(task.format)?.dumps.keepsSeeds || isOtherService || !container) return manifest
  const others = <T>(byPath: Readonly<Record<string, T>> = {}): Record<string, T> =>
    Object.fromEntries(Object.entries(byPath).filter(([path]) => !path.startsWith(INIT_SCRIPTS)))
  const { mounts, fileMounts, volumes, tmpfs } = container
  const rest = { mounts: others(mounts), fileMounts: others(fileMounts), volumes: others(volumes) }
  return { ...manifest, container: { ...container, ...rest, tmpfs: { ...others(tmpfs), [INIT_SCRIPTS]: '' } } }
}

/** A test restore runs unattended beside the real service, so nothing is started that could reach that service's data or the outside world. */
async function whyNotTested(
  { task, spec, isSelfContained }: Restore,
  { hasOwnNetwork }: Workspace,
): Promise<string | undefined> {
  const { write, privileges = [] } = spec.permissions
  if (!runsProgram(spec.kind)) return 'a TypeScript service cannot be cut off from the cluster'
  if (!isSelfContained) return 'the service is a job or needs other services'
  if (write.length > 0 || privileges.length > 0) return 'the service has access to its node outside its data directory'
  if (!hasOwnNetwork) return NO_PRIVATE_NETWORK
  if (task.format === 'dump' && spec.kind === 'exec' && (await systemTools()).bwrap === undefined)
    return 'without bubblewrap, the load command could reach the data in use'
  return undefined
}
