import { utf8 } from '../../base/binary/bytes.ts'
import { DeployError } from '../../base/errors.ts'
import { generatedFile } from '../../bundles/archive/packed-file.ts'
import { type PackedBundle, packFiles } from '../../bundles/archive/write-bundle.ts'
import { UNVERSIONED } from '../../bundles/contract/artifact.ts'
import { SOURCE_LINK_NAME, type SourceLink } from '../../bundles/contract/source-link.ts'
import { shellCommand } from '../../platform/os/index.ts'
import { isWholeSite, type Manifest } from '../../service/index.ts'
import { procfileRelease } from '../detect/procfile.ts'
import { writtenManifest } from '../tool/pack-source.ts'
import { addSecretVariables, type PackOptions } from './pack-bundle.ts'
import { escapeVariables, type ProjectSettings } from './project-settings.ts'
import { type FolderService, readService } from './read-service.ts'

export type SourceOptions = PackOptions & { name: string; project: ProjectSettings }

interface LinkedSource extends Omit<SourceLink, 'attempt'> {
  /** A shell command that replaces the service's own. */
  line: string | undefined
  attemptOf: (hasRelease: boolean) => number
}

const RESTART_BACKOFF_MS = 3_000
/** Detection sets these to `production`. */
const MODE_VARIABLES = ['NODE_ENV', 'RAILS_ENV', 'RACK_ENV']

/**
 * Packs a bundle for `p2p dev`, which holds a service's manifest and a link to its folder instead of its files.
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID
 */
export async function packLink(
  { folder, path, line, attemptOf }: LinkedSource,
  output: string,
  options: SourceOptions,
): Promise<PackedBundle> {
  const { name, project } = options
  const read = (more: object): Promise<FolderService> => {
    const own = { name, project: { ...project, manifest: { ...project.manifest, container: false, ...more } } }
    return line === undefined ? readService(folder, own) : readWithCommand(folder, line, own)
  }
  // A service needs no version until it is deployed.
  const { manifest, detection } = await read({}).catch((error: unknown) => {
    if (!(error instanceof DeployError) || error.details['reason'] !== 'version') throw error
    return read({ version: UNVERSIONED })
  })

  const isDetected = detection.kind === 'program'
  if (manifest.exec) adaptProgram(manifest, manifest.exec, isDetected)
  await addSecretVariables(manifest, options, isDetected)

  const release = (await options.releaseOf?.(name)) ?? manifest.release
  const link: SourceLink = { folder, path, attempt: attemptOf(release !== undefined) }
  const file = generatedFile(SOURCE_LINK_NAME, utf8(JSON.stringify(link)))
  const metadata = { service: name, version: manifest.version as string, kind: manifest.kind ?? 'process', manifest }
  const packed = await packFiles([file], metadata, output, options.signal)
  return { ...packed, runs: isWholeSite(manifest) ? 'files' : isDetected ? 'detected' : undefined }
}

/** Unlike the key `command`, a development server stands for the folder's main program, so it keeps its port and its release command. */
async function readWithCommand(
  folder: string,
  line: string,
  { name, project }: Pick<SourceOptions, 'name' | 'project'>,
): Promise<FolderService> {
  const written = await writtenManifest(folder, project)
  const isMain = project.command === undefined
  const release = isMain ? (written.release ?? procfileRelease(folder)) : undefined
  const listens = project.listens || (isMain && (written.exec === undefined || written.ports !== undefined))
  const { files: _files, fallback: _fallback, ...web } = written.web ?? {}

  // Detection would rewrite the line for production, so it sees a stand-in.
  const manifest = {
    ...project.manifest,
    ...(release !== undefined && { release }),
    ...(listens && written.web && { web }),
  }
  const service = await readService(folder, { name, project: { ...project, manifest, command: 'false', listens } })

  service.manifest.exec = { env: {}, ...service.manifest.exec, ...shellCommand(escapeVariables(line)) }
  // Many development servers lock their folder.
  service.manifest.update = { order: 'stop-first' }
  return service
}

/** The program writes to the user's folder as the user, and development servers need more memory than production. */
function adaptProgram(manifest: Manifest, exec: NonNullable<Manifest['exec']>, isDetected: boolean): void {
  delete manifest.user
  delete manifest.scratch
  delete manifest.limits
  // A mistake in the code would otherwise fill the terminal. A save restarts the program at once anyway.
  manifest.restart = { backoffMs: RESTART_BACKOFF_MS, ...manifest.restart } as Manifest['restart']
  if (!isDetected) return

  const env = { ...exec.env }
  for (const name of MODE_VARIABLES) if (env[name] === 'production') env[name] = 'development'
  exec.env = env
}
