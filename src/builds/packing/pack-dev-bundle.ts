/*
 * `p2p dev` runs a service in the user's own folder, so that an edit needs no upload. It still deploys a bundle, but
 * that holds only the service's manifest, adapted for development, and the path of the folder.
 */
import { utf8 } from '../../base/binary/bytes.ts'
import { isWithin } from '../../base/system/is-within.ts'
import { generatedFile } from '../../bundles/archive/packed-file.ts'
import { type PackedBundle, packFiles } from '../../bundles/archive/write-bundle.ts'
import { SOURCE_LINK_NAME, type SourceLink } from '../../bundles/contract/source-link.ts'
import { shellCommand } from '../../platform/os/index.ts'
import { isWholeSite, type Manifest } from '../../service/index.ts'
import { procfileReleaseCommand } from '../detect/procfile.ts'
import { findSiblings } from '../workspaces/siblings.ts'
import { addSecretVariables, type PackOptions } from './pack-bundle.ts'
import { escapeVariables, type ProjectSettings } from './project-settings.ts'
import { type FolderService, readService, writtenManifest } from './read-service.ts'

export type SourceOptions = PackOptions & { name: string; project: ProjectSettings }

interface DevSource extends Omit<SourceLink, 'attempt'> {
  /** The shell command of a development server, such as `vite`. It replaces the service's production command. */
  line: string | undefined
  /** Returns {@link SourceLink.attempt}. */
  attemptOf: (hasReleaseCommand: boolean) => number
}

const RESTART_BACKOFF_MS = 3_000
/** A detected app has these set to `production`. */
const MODE_VARIABLES = ['NODE_ENV', 'RAILS_ENV', 'RACK_ENV']

/** @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID */
export async function packDevBundle(source: DevSource, output: string, options: SourceOptions): Promise<PackedBundle> {
  const { name } = options
  const { manifest, detection } = await readDevService(source, options)

  const isDetected = detection.kind === 'program'
  if (manifest.exec) removeProductionLimits(manifest)
  if (manifest.exec && isDetected) manifest.exec.env = inDevelopmentMode(manifest.exec.env)
  await addSecretVariables(manifest, options, isDetected)

  const releaseCommand = (await options.releaseCommandOf?.(name)) ?? manifest.release
  const attempt = source.attemptOf(releaseCommand !== undefined)
  const { folder, path } = source
  const siblings = manifest.pythonService && findSiblings(folder).needed.filter((each) => !isWithin(each, folder))
  const link: SourceLink = { folder, path, siblings, attempt }
  const linkFile = generatedFile(SOURCE_LINK_NAME, utf8(JSON.stringify(link)))

  const metadata = { service: name, version: manifest.version as string, kind: manifest.kind ?? 'process', manifest }
  const packed = await packFiles([linkFile], metadata, output, options.signal)
  return { ...packed, runs: isWholeSite(manifest) ? 'files' : isDetected ? 'detected' : undefined }
}

/** Reads the service as one that runs without a container, even if it has a Dockerfile. */
function readDevService({ folder, line }: DevSource, options: SourceOptions): Promise<FolderService> {
  const { name } = options
  const project = { ...options.project, manifest: { ...options.project.manifest, container: false } }
  return line === undefined ? readService(folder, { name, project }) : readWithDevServer(folder, line, name, project)
}

/**
 * Reads a service whose command is replaced with a development server. The key `command` would turn it into a worker,
 * without the app's port and release command. A development server is the app itself, so it keeps both.
 */
async function readWithDevServer(
  folder: string,
  devCommand: string,
  name: string,
  project: ProjectSettings,
): Promise<FolderService> {
  const written = await writtenManifest(folder, project)
  const isMainProgram = project.command === undefined
  const release = isMainProgram ? (written.release ?? procfileReleaseCommand(folder)) : undefined
  const listens = project.listens || (isMainProgram && (written.exec === undefined || written.ports !== undefined))

  // The development server serves the static files itself.
  const { files: _files, fallback: _fallback, ...web } = written.web ?? {}
  const manifest = {
    ...project.manifest,
    ...(release !== undefined && { release }),
    ...(listens && written.web && { web }),
  }

  // `readService` would rewrite the command for production, so it gets the placeholder `false`, which is replaced below.
  const service = await readService(folder, { name, project: { ...project, manifest, command: 'false', listens } })
  service.manifest.exec = { env: {}, ...service.manifest.exec, ...shellCommand(escapeVariables(devCommand)) }
  // Many development servers lock their folder, so two cannot run at once.
  service.manifest.update = { order: 'stop-first' }
  return service
}

/** The program writes to the user's folder as that user, and development servers need more memory than production. */
function removeProductionLimits(manifest: Manifest): void {
  delete manifest.user
  delete manifest.scratch
  delete manifest.limits
  // A crash loop would otherwise fill the terminal. Saving a file restarts the program immediately anyway.
  manifest.restart = { backoffMs: RESTART_BACKOFF_MS, ...manifest.restart } as Manifest['restart']
}

function inDevelopmentMode(variables: Readonly<Record<string, string>> = {}): Record<string, string> {
  const env = { ...variables }
  for (const name of MODE_VARIABLES) if (env[name] === 'production') env[name] = 'development'
  return env
}
