import type { Permissions } from '../../service/contract/permissions.ts'
import { escapePlaceholders } from '../../runtime/index.ts'
import type { Manifest } from '../../service/index.ts'
import { invalidFolder } from '../../bundles/archive/bundle-error.ts'
import { type ListedVolume, placeVolumes } from './program-folders.ts'
import { type Detection, DOCKERFILES } from '../detect/detect-service.ts'
import { programOfLine } from '../detect/procfile.ts'
import { has, isRunnable, parseCommand } from '../detect/project.ts'

/** What `p2p.yaml` says about a service's bundle. */
export interface ProjectSettings {
  /** Keys that replace those of manifest.json. `env` and `container` are merged instead. */
  manifest: Readonly<Record<string, unknown>>
  /** A shell command that replaces the detected one, or the image's. */
  command?: string | undefined
  /** Whether the service has hosts or ports. Otherwise a service with `command` gets no port. */
  listens: boolean
  hasHosts: boolean
  /** Added to those that the manifest requests. */
  permissions: Permissions
  volumes: readonly ListedVolume[]
}

type RawManifest = Record<string, unknown>

/** Combines a folder's manifest with the settings, before detection. */
export function withSettings(found: RawManifest, { manifest, command, listens }: ProjectSettings): RawManifest {
  // The manifest describes the folder's main program. Another command must not repeat its migration or wait for its port.
  const dropped = command === undefined ? [] : ['release', 'kind', ...(listens ? [] : ['ports', 'web', 'health'])]
  const raw = { ...Object.fromEntries(Object.entries(found).filter(([key]) => !dropped.includes(key))), ...manifest }
  for (const key of ['env', 'container']) {
    if (found[key] && manifest[key]) raw[key] = { ...found[key], ...manifest[key] }
  }
  return raw
}

/** In a shell, `${port}` is a variable, whereas `{port}` is a placeholder. */
export function escapeVariables(line: string): string {
  return line.replaceAll(/\$\{[^}]*\}/g, escapePlaceholders)
}

/**
 * Returns how a folder runs if it has a `command` and is not a container.
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID if the command needs a file that is missing
 */
export function detectCommand(
  folder: string,
  raw: RawManifest,
  { command, listens }: ProjectSettings,
): Detection | undefined {
  if (command === undefined || raw['container']) return undefined
  const name = raw['container'] === false || raw['exec'] ? undefined : DOCKERFILES.find((file) => has(folder, file))
  if (name !== undefined) return { kind: 'dockerfile', name }
  const program = programOfLine(folder, command, { origin: 'Its "command"', listens, escape: escapeVariables })
  if (!isRunnable(program)) throw invalid(`cannot start. ${program.first}.`)
  const { env, cwd, files } = (raw['exec'] ?? {}) as Partial<NonNullable<Manifest['exec']>>
  raw['exec'] = { ...program.exec, env: { ...program.exec.env, ...env }, ...(cwd && { cwd }), ...(files && { files }) }
  if (!listens) raw['permissions'] ??= {}
  return { kind: 'program', program }
}

/**
 * Applies the settings that depend on how the service runs, after detection. A manifest that already agrees with them is left as it is, so that
 * adopting a service keeps its bundle.
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID if a volume is written for the other kind of service
 */
export function completeSettings(manifest: Manifest, settings: ProjectSettings): void {
  const { command, listens, permissions, volumes } = settings
  if (command !== undefined && !listens) {
    delete manifest.web
    if (manifest.container) manifest.ports = {}
    else delete manifest.ports
    // The image's own check is for its server.
    if (manifest.container) manifest.health ??= { kind: 'none' }
  }
  const requested: Partial<Permissions> = { ...manifest.permissions }
  for (const [name, value] of Object.entries(permissions) as [keyof Permissions, boolean | readonly string[]][]) {
    const known = requested[name]
    const all = typeof value === 'boolean' ? value : [...new Set([...(Array.isArray(known) ? known : []), ...value])]
    if (all === true || (all !== false && all.length > 0)) Object.assign(requested, { [name]: all })
  }
  if (Object.keys(requested).length > 0) manifest.permissions = requested as NonNullable<Manifest['permissions']>
  if (manifest.container) return completeContainer(manifest, manifest.container, settings)
  // A command with a port but no hosts may be a database, which a node of 3.20 would otherwise run twice during an update.
  const mayBeDatabase = command !== undefined && manifest.web && !settings.hasHosts && !settings.manifest['web']
  if (mayBeDatabase && volumes.length > 0) manifest.update ??= { order: 'stop-first' }
  placeVolumes(manifest, volumes)
}

function completeContainer(
  manifest: Manifest,
  container: NonNullable<Manifest['container']>,
  settings: ProjectSettings,
): void {
  const { command, volumes } = settings
  if (command !== undefined) {
    // As with `docker run IMAGE COMMAND`, the image's entry point stays.
    const parsed = parseCommand(command)
    const isPlain = parsed.command !== '' && Object.keys(parsed.env).length === 0 && !command.includes('$')
    container.args = isPlain ? [parsed.command, ...parsed.args] : ['/bin/sh', '-c', escapeVariables(command)]
  }
  for (const { name, path, isReadOnly } of volumes) {
    if (!path?.startsWith('/'))
      throw invalid(
        `is for a container, so its volume needs an absolute path. Write "${name}:/path" in "volumes".`,
        'volumes',
      )
    container.volumes = { ...container.volumes, [path]: name }
    if (isReadOnly) container.volumeOptions = { ...container.volumeOptions, [path]: { readOnly: true } }
  }
  const ports = Object.entries((settings.manifest['ports'] ?? {}) as Record<string, number>)
  if (ports.length === 1 && settings.hasHosts) manifest.web ??= {}
  if (container.publishOn !== undefined) return
  // The number is the port in the container. The node picks a free one, so that staging can run beside production.
  for (const [name, port] of ports.filter(([each, number]) => number !== 0 && container.ports?.[each] === undefined)) {
    container.ports = { ...container.ports, [name]: port }
    manifest.ports = { ...manifest.ports, [name]: 0 }
  }
}

function invalid(sentence: string, reason = 'service-manifest'): Error {
  return invalidFolder(reason, undefined, sentence)
}
