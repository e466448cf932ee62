/* A volume at the app's folder would freeze its code. So a file there is kept in a volume, and a link takes its place. */
import { randomUUID } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { chmod, link, lstat, mkdir, open, realpath, rm, symlink, writeFile } from 'node:fs/promises'
import { basename, dirname, join, posix, relative } from 'node:path'
import { RpcError } from '../../base/errors.ts'
import { isWithin } from '../../base/system/is-within.ts'
import { systemCode } from '../../base/system/system-errors.ts'
import type { ContainerEngine } from '../containers/container-engine.ts'
import { linkInContainer, readContainerFile } from '../containers/container-files.ts'
import type { ProgramLayout } from '../processes/program-layout.ts'
import { ensureVolumeFolder, volumePathOf } from '../processes/volume-folders.ts'
import type { ServiceSpec } from '../service-spec.ts'

/** Call it before the container is created. Its user is unknown, so anyone may write to these volumes. */
export async function createKeptVolumes(stateDirectory: string, spec: ServiceSpec): Promise<void> {
  for (const { volume } of spec.keptFiles ?? []) {
    const path = volumePathOf(stateDirectory, spec, volume)
    await ensureVolumeFolder(path, () => mkdir(path, { recursive: true }).then(() => chmod(path, 0o777)))
  }
}

/** Call it before the container starts. @throws {EngineError} */
export async function linkContainerFiles(
  { client, stateDirectory }: ContainerEngine,
  spec: ServiceSpec,
  container: string,
  signal: AbortSignal,
): Promise<void> {
  if (!spec.keptFiles) return
  const { Config } = await client.call<{ Config: { WorkingDir: string } }>('GET', `/containers/${container}/json`)
  const mounts = Object.entries(spec.manifest.container?.volumes ?? {})

  for (const { path, volume } of spec.keptFiles) {
    const file = { client, container, signal, path: posix.resolve('/', Config.WorkingDir, path) }
    // A link would replace a file that is in a volume already.
    if (mounts.some(([target]) => isWithin(file.path, target))) continue

    const kept = join(volumePathOf(stateDirectory, spec, volume), basename(path))
    if (await isMissing(kept)) await readContainerFile(file, (content) => seed(kept, content))

    const [mount = ''] = mounts.find(([, name]) => name === volume) ?? []
    await linkInContainer(file, posix.join(mount, basename(path)))
  }
}

/** Call it before the process starts, while its upper layer is empty. @throws {RpcError} P2P_SERVICE_LOAD_FAILED */
export async function linkProgramFiles(
  stateDirectory: string,
  spec: ServiceSpec,
  layout: ProgramLayout,
): Promise<void> {
  const { written, overlay, overlayProblem = 'it is read-only for this service' } = layout
  // A command beside a running instance sees that instance's links.
  if (!spec.keptFiles || spec.isIsolated || (overlay && !written)) return
  if (!written) {
    const message = `keep: cannot put a link in the program's folder (${overlayProblem}). List the volume under "volumes", and give the app a path in {volume:NAME}`
    throw new RpcError('P2P_SERVICE_LOAD_FAILED', message)
  }

  const folder = await realpath(spec.folder)
  for (const { path, volume } of spec.keptFiles) {
    const shipped = join(folder, path)
    const kept = join(volumePathOf(stateDirectory, spec, volume), basename(path))
    if ((await isMissing(kept)) && (await isPlainFile(shipped))) await seed(kept, createReadStream(shipped))

    const place = join(written.directory, relative(written.shownAt, shipped))
    await mkdir(dirname(place), { recursive: true })
    await symlink(join(layout.shown.volumes[volume] as string, basename(path)), place)
  }
}

/** Creates a file, which appears only when it is complete. */
async function seed(path: string, content: AsyncIterable<Buffer>): Promise<void> {
  const partial = join(dirname(path), `.p2p-seed-${randomUUID()}`)
  const file = await open(partial, 'wx')
  try {
    await writeFile(file, content)
    await file.chmod(0o666)
    await file.sync()
    await link(partial, path)
  } catch (error) {
    // Another instance may have been faster.
    if (systemCode(error) !== 'EEXIST') throw error
  } finally {
    await file.close()
    await rm(partial, { force: true })
  }
}

function isMissing(path: string): Promise<boolean> {
  return lstat(path).then(
    () => false,
    (error: unknown) => systemCode(error) === 'ENOENT',
  )
}

/** A link in a build could lead to one of the node's own files. */
async function isPlainFile(path: string): Promise<boolean> {
  const real = await realpath(path).catch(() => undefined)
  return real === path && (await lstat(path)).isFile()
}
