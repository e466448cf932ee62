import { existsSync } from 'node:fs'
import { lstat, mkdir, realpath } from 'node:fs/promises'
import { join } from 'node:path'
import { RpcError } from '../../base/errors.ts'
import { ownValue } from '../../base/json/own-value.ts'
import { removeFolder } from '../../platform/os/index.ts'
import { HOME_PATH, isInside, scratchOf } from '../../service/definition/program-folders.ts'
import type { ServiceSpec } from '../service-spec.ts'
import {
  createOverlayDirectories,
  newOverlay,
  overlaySupport,
  runningOverlay,
  writtenDirectoryOf,
} from './folder-overlay.ts'
import { openOwnHome, turnHomeIntoVolume } from './program-home.ts'
import { chownTree, type ProgramUser } from './program-user.ts'
import { type Bind, type Overlay, TEMPORARY_DIRECTORIES } from './sandbox-view.ts'
import { dataDirectoryOf, scratchDirectoryOf } from './service-directories.ts'
import { StablePaths } from './stable-paths.ts'
import type { SystemTools } from './system-tools.ts'
import { copyFolder, ensureVolumeFolder, programVolumes, seedVolume, volumePathOf } from './volume-folders.ts'

/** The writable folders of one process of a program. */
export interface ProgramLayout {
  /** The paths as the program sees them. `home` is absent if the program uses its Unix user's home directory. */
  shown: { data: string; volumes: Record<string, string>; home: string | undefined }
  /** The real paths of its volumes, and of its home if that is outside the data directory. */
  kept: string[]
  /** The real paths of its scratch folders. */
  scratch: string[]
  binds: Bind[]
  /** Set if the process can write beside its code. The overlay then has the mounts inside the folder. */
  overlay?: Overlay
  /**
   * The directory with what this process writes beside its code, and the folder in which it sees those files. In a
   * sandbox, `temporary` holds its {@link TEMPORARY_DIRECTORIES}.
   */
  written?: { directory: string; shownAt: string; temporary?: string | undefined } | undefined
  /** Why the folder is read-only, although it should be writable. */
  overlayProblem?: string | undefined
  /** Call it before the process starts. Does nothing if the scratch folders belong to another process. */
  fillScratch: () => Promise<void>
  /** Deletes the scratch folders, unless they belong to another process. */
  remove: () => Promise<void>
}

export interface LayoutRequest {
  /** This and `folder` are real paths. */
  stateDirectory: string
  folder: string
  spec: ServiceSpec
  user: ProgramUser | undefined
  tools: SystemTools
  instance: string
  /** The ID of a command, which shares the scratch folders of its instance if that is running. */
  command?: string | undefined
}

/** The files of a bundle are read-only and private. */
const WRITABLE_MODES = { directory: 0o755, file: (mode: number): number => (mode & 0o100 ? 0o755 : 0o644) }

/**
 * Creates a program's home, volumes and scratch folders, and decides where it sees them.
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED if a volume cannot be mounted in the program's folder
 */
export async function openLayout(request: LayoutRequest): Promise<ProgramLayout> {
  const { stateDirectory, folder, spec, user, tools } = request
  const hasSandbox = tools.bwrap !== undefined
  const canMount = hasSandbox || (tools.unshareMounts !== undefined && tools.setpriv !== undefined)
  const { [HOME_PATH]: homeVolume, ...inside } = spec.manifest.exec?.volumes ?? {}
  const scratch = scratchOf(spec.manifest)
  const [first] = Object.entries(inside)
  if (first && !canMount) {
    const fix = process.platform === 'linux' ? 'Install bubblewrap' : 'Run the service on a Linux node'
    const message = `volumes: this node has no sandbox, so it cannot mount a volume at ${first[0]}. ${fix}, or list only "${first[1]}" and give {volume:${first[1]}} to the program`
    throw new RpcError('P2P_SERVICE_LOAD_FAILED', message)
  }
  for (const path of [...Object.keys(inside), ...scratch]) await makeMountPoint(folder, path)
  const pathOf = (name: string): string => {
    if (ownValue(spec.volumes ?? {}, name)) return volumePathOf(stateDirectory, spec, name)
    throw new RpcError('P2P_SERVICE_LOAD_FAILED', `exec.volumes: ${name} is not a volume of the service`)
  }
  for (const [path, name] of Object.entries(inside))
    await ensureVolumeFolder(pathOf(name), () => seedVolume(join(folder, path), pathOf(name), WRITABLE_MODES))
  if (homeVolume !== undefined)
    await ensureVolumeFolder(pathOf(homeVolume), () =>
      turnHomeIntoVolume(stateDirectory, spec.name, pathOf(homeVolume)),
    )
  const volumes = await programVolumes(stateDirectory, spec)
  // Without mounts, the program's folder is writable anyway.
  const isNested = (path: string): boolean => [...scratch, ...Object.keys(inside)].some((each) => isInside(path, each))
  const scratchPaths = canMount ? [...new Set(scratch)].filter((path) => !isNested(path)) : []
  const stable = new StablePaths(stateDirectory, spec, hasSandbox)
  const shown = { data: stable.data(dataDirectoryOf(stateDirectory, spec.name)), volumes: stable.volumes(volumes) }
  const inVolume = homeVolume && volumes[homeVolume]
  const home = inVolume
    ? { shown: stable.home(inVolume), outside: inVolume }
    : await openOwnHome(stateDirectory, spec, { stable, user, hasSandbox })
  const mounted = Object.entries(inside).map(([path, name]) => ({
    source: volumes[name] as string,
    target: join(folder, path),
  }))
  const temporary = await openRunFolders(request, scratchPaths, mounted)
  return {
    ...temporary,
    shown: { ...shown, home: home?.shown },
    kept: [...Object.values(volumes), ...(home?.outside ? [home.outside] : [])],
    binds: [...stable.binds, ...temporary.binds],
  }
}

/** A bundle has no empty directories. A program whose folder is writable may have put a link there, which must not be followed. */
async function makeMountPoint(folder: string, path: string): Promise<void> {
  let place = folder
  for (const name of path.split('/')) {
    place = join(place, name)
    await mkdir(place).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'EEXIST') throw error
    })
    if ((await lstat(place)).isDirectory()) continue
    const message = `${path} cannot be a volume or scratch folder, because ${place} is a file or a symbolic link. Remove it, or choose another path`
    throw new RpcError('P2P_SERVICE_LOAD_FAILED', message)
  }
}

/** What lasts only as long as one run. */
type RunFolders = Omit<ProgramLayout, 'shown' | 'kept'>

const NOT_OWNED = { fillScratch: async (): Promise<void> => {}, remove: async (): Promise<void> => {} }

/** @param volumes the volumes inside the program's folder */
async function openRunFolders(request: LayoutRequest, paths: readonly string[], volumes: Bind[]): Promise<RunFolders> {
  const { stateDirectory, spec, instance, command } = request
  const root = spec.isFolderWritable && !spec.isIsolated && spec.root && (await realpath(spec.root))
  const support = root ? await overlaySupport(stateDirectory) : undefined
  const instanceDirectory = runDirectoryOf(request, instance)
  const directory = runDirectoryOf(request, command ?? instance)

  if (!root || !support?.tools) {
    const isShared = paths.length === 0 || (command !== undefined && existsSync(instanceDirectory))
    const folders = scratchFolders(request, paths, isShared ? instanceDirectory : directory)
    const binds = [...volumes, ...folders.binds]
    return { ...folders, ...(isShared && NOT_OWNED), binds, overlayProblem: support?.problem }
  }

  const running = command !== undefined && (await runningOverlay(support.tools, { root, directory: instanceDirectory }))
  if (running) return { ...NOT_OWNED, scratch: [], binds: [], overlay: running }

  const folders = scratchFolders(request, paths, directory)
  const temporary = request.tools.bwrap === undefined ? undefined : join(directory, 'temporary')
  return {
    ...folders,
    binds: [],
    overlay: newOverlay(support.tools, { root, directory }, [...volumes, ...folders.binds]),
    written: { directory: writtenDirectoryOf(directory), shownAt: root, temporary },
    async fillScratch() {
      await folders.fillScratch()
      await createOverlayDirectories({ root, directory })
      if (temporary === undefined) return

      for (const path of TEMPORARY_DIRECTORIES) await mkdir(join(temporary, path), { recursive: true })
    },
  }
}

function runDirectoryOf({ stateDirectory, spec }: LayoutRequest, id: string): string {
  return scratchDirectoryOf(stateDirectory, spec.name, id.replace(/.*#/, ''))
}

/** Each start gets a fresh duplicate of the bundle's files, so a PID file that a killed process has left behind cannot block the next one. */
function scratchFolders({ folder, user }: LayoutRequest, paths: readonly string[], directory: string): RunFolders {
  const binds = paths.map((path, index) => ({ source: join(directory, String(index)), target: join(folder, path) }))
  const fillScratch = async (): Promise<void> => {
    await removeFolder(directory)
    for (const { source, target } of binds) {
      await mkdir(source, { recursive: true, mode: 0o700 })
      await copyFolder(target, source, WRITABLE_MODES)
      if (user) await chownTree(user, source)
    }
  }
  return { scratch: binds.map(({ source }) => source), binds, fillScratch, remove: () => removeFolder(directory) }
}
