import { existsSync, realpathSync } from 'node:fs'
import { RpcError } from '../../base/errors.ts'
import type { DriverNeeds, DriverOptions } from './driver-needs.ts'
import type { LoadRequest } from '../../service/child/child-message.ts'
import type { ServiceSpec } from '../service-spec.ts'
import { isWholeSite, siteOf } from '../../service/definition/site.ts'
import { findMain } from './main-file.ts'
import { type RunSpec, usesNeighbours } from './instance-run.ts'
import type { Confinement } from '../processes/sandbox-view.ts'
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
  const volumes = new StablePaths(stateDirectory, spec, hasSandbox).volumes(await programVolumes(stateDirectory, spec))
  const uses = (runSpec.isOnlyDescribed ? undefined : await runSpec.uses?.open()) ?? {}
  const instance = runSpec.id.slice(runSpec.id.indexOf('#') + 1)
  // Code that is loaded only to list its methods has no secrets, so the placeholders could not be expanded.
  const variables = runSpec.isOnlyDescribed
    ? { ...spec.manifest.env, ...spec.env }
    : serviceVariables(spec, { ports, folder, data, volumes, instance, config, secrets, files: {}, uses })
  return {
    type: 'load',
    nodeId: identity.nodeId,
    role: identity.role,
    folder,
    main: main && realpathSync(main),
    manifest: { name, renamedFrom, version, description, web },
    site,
    sdkUrl,
    ...(main === undefined
      ? { translated: {}, shared: [] }
      : await translations.of(spec.folder, main, usesNeighbours(runSpec))),
    config,
    secrets,
    env: { ...defaultVariables(spec), ...variables },
    dataDirectory: data,
    callTimeoutMs,
    startTimeoutMs,
    stopTimeoutMs,
    ...(runSpec.isOnlyDescribed && { isOnlyDescribed: true }),
  }
}

/** Returns what a service's process may access, apart from the program that runs it. */
export async function childConfinement(
  stateDirectory: string,
  spec: ServiceSpec,
  { folder, dataDirectory }: LoadRequest,
): Promise<Omit<Confinement, 'program'>> {
  const volumes = await programVolumes(stateDirectory, spec)
  const stable = new StablePaths(stateDirectory, spec, (await systemTools()).bwrap !== undefined)
  stable.volumes(volumes)

  return {
    permissions: spec.permissions,
    granted: spec.granted,
    folder,
    dataDirectory,
    volumes: Object.values(volumes),
    binds: stable.binds,
    stateDirectory: realpathSync(stateDirectory),
  }
}
