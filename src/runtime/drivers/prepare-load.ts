import { existsSync, realpathSync } from 'node:fs'
import { pathToFileURL } from 'node:url'
import { RpcError } from '../../base/errors.ts'
import type { DriverNeeds, DriverOptions } from './driver-needs.ts'
import type { LoadRequest } from '../../service/child/child-message.ts'
import type { ServiceSpec } from '../service-spec.ts'
import { isWholeSite, siteOf } from '../../service/definition/site.ts'
import { findMain } from './main-file.ts'
import { type RunSpec, usesNeighbours } from './instance-run.ts'
import { homeVariables, openOwnHome } from '../processes/program-home.ts'
import type { Bind, Confinement } from '../processes/sandbox-view.ts'
import { dataDirectoryOf } from '../processes/service-directories.ts'
import { StablePaths } from '../processes/stable-paths.ts'
import { systemTools } from '../processes/system-tools.ts'
import { programVolumes } from '../processes/volume-folders.ts'
import { defaultVariables, serviceVariables } from './service-variables.ts'
import type { TranspileCache } from './transpile-cache.ts'

/** @returns undefined if the directory has since been removed */
function earlierFolderOf({ earlierFolder }: ServiceSpec): string | undefined {
  return earlierFolder !== undefined && existsSync(earlierFolder) ? realpathSync(earlierFolder) : undefined
}

/**
 * Transpiles a service's code, creates its data directory, and builds the command that loads it.
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED if the main file is missing or cannot be parsed
 */
export async function prepareLoad(
  { files, identity }: DriverNeeds,
  { sdkUrl, stateDirectory, callTimeoutMs }: DriverOptions,
  translations: TranspileCache,
  runSpec: RunSpec,
  hasSandbox = false,
): Promise<LoadRequest> {
  const { spec, startTimeoutMs, stopTimeoutMs } = runSpec
  const folder = realpathSync(spec.folder)
  const site = siteOf(spec.manifest, folder, earlierFolderOf(spec))
  const { pythonService } = spec.manifest
  const main = isWholeSite(spec.manifest) || pythonService ? undefined : await findMain(files, spec.folder)
  if (main === undefined && !site && !pythonService) {
    throw new RpcError('P2P_SERVICE_LOAD_FAILED', `No main.ts or main.js found in ${spec.folder}`)
  }
  const dataDirectory = dataDirectoryOf(stateDirectory, spec.name)
  await files.makeDirectory(dataDirectory)
  const { name, renamedFrom, version, description, web, ports = {} } = spec.manifest
  const { config, secrets } = spec
  const data = realpathSync(dataDirectory)
  const { volumes, home } = await openFolders(stateDirectory, spec, { ...runSpec, hasSandbox })
  const uses = (runSpec.isOnlyDescribed ? undefined : await runSpec.uses?.open()) ?? {}
  const instance = runSpec.id.slice(runSpec.id.indexOf('#') + 1)
  // Code that is loaded only to list its methods has no secrets, so the placeholders could not be expanded.
  const variables = runSpec.isOnlyDescribed
    ? { ...spec.manifest.env, ...spec.env }
    : serviceVariables(spec, { ports, folder, data, volumes, instance, config, secrets, files: {}, uses })
  const sources = main === undefined ? undefined : await translations.of(spec.folder, main, usesNeighbours(runSpec))
  return {
    type: 'load',
    nodeId: identity.nodeId,
    role: identity.role,
    folder,
    main: main && realpathSync(main),
    manifest: { name, renamedFrom, version, description, web },
    site,
    sdkUrl,
    modules: sources && { index: sources.index, shared: sources.shared },
    config,
    secrets,
    env: { ...defaultVariables(spec), ...(home && homeVariables(home, undefined)), ...variables },
    dataDirectory: data,
    callTimeoutMs,
    startTimeoutMs,
    stopTimeoutMs,
    ...(runSpec.isOnlyDescribed && { isOnlyDescribed: true }),
  }
}

/** Returns the options that give a service's loader to its process or thread, and so to the workers and forks that it starts. */
export function loaderArgs({ program }: DriverOptions, { modules, sdkUrl }: LoadRequest): string[] {
  if (!modules) return []

  const query = new URLSearchParams({ index: modules.index, sdk: sdkUrl }).toString()
  return [`--import=${pathToFileURL(program.loader).href}?${query}`]
}

/** Returns what a service's process may access, apart from the program that runs it. */
export async function childConfinement(
  stateDirectory: string,
  spec: ServiceSpec,
  { folder, dataDirectory, isOnlyDescribed }: LoadRequest,
): Promise<Omit<Confinement, 'program'>> {
  const hasSandbox = (await systemTools()).bwrap !== undefined
  const { writable, binds } = await openFolders(stateDirectory, spec, { isOnlyDescribed, hasSandbox })

  return {
    permissions: spec.permissions,
    granted: spec.granted,
    folder,
    dataDirectory,
    volumes: writable,
    binds,
    stateDirectory: realpathSync(stateDirectory),
  }
}

/** Creates a service's volumes and home. `volumes` and `home` are the paths that the service sees, and `writable` has the real ones. */
async function openFolders(
  stateDirectory: string,
  spec: ServiceSpec,
  { isOnlyDescribed, hasSandbox }: { isOnlyDescribed?: boolean | undefined; hasSandbox: boolean },
): Promise<{ volumes: Record<string, string>; home: string | undefined; writable: string[]; binds: Bind[] }> {
  const real = await programVolumes(stateDirectory, spec)
  const stable = new StablePaths(stateDirectory, spec, hasSandbox)
  const volumes = stable.volumes(real)

  // Without a sandbox, a Python service can write to its user's home, and may have its files there.
  const isConfined = spec.kind === 'process' && (hasSandbox || !spec.manifest.pythonService)
  // Under `p2p dev` too, a service has the home that it will have when it is deployed.
  const { source: _source, ...deployed } = spec
  const options = { stable, user: undefined, hasSandbox }
  const home =
    isConfined && !isOnlyDescribed ? await openOwnHome(realpathSync(stateDirectory), deployed, options) : undefined
  // A home in the data directory is a link to there.
  if (home && !home.outside) stable.data(realpathSync(dataDirectoryOf(stateDirectory, spec.name)))

  const writable = [...Object.values(real), ...(home?.outside ? [home.outside] : [])]
  return { volumes, home: home?.shown, writable, binds: stable.binds }
}
