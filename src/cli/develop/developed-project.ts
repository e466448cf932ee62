import { sep } from 'node:path'
import type { ProjectScope } from '../../base/services/scope.ts'
import type { CliContext } from '../../client/context.ts'
import { asFileKey } from '../../deploy/contract/setting-text.ts'
import type { ProjectKeys } from '../../node/index.ts'
import { findLocalProject, type LocalProject, type LocalService } from '../../project-file/project/local-project.ts'
import { requestOf } from '../../project-file/service/service-settings.ts'

/** A placeholder that only a cluster can expand. */
const NEEDS_CLUSTER = /\{(?:url|host|uses|volume|secret|git):/

/** The part of a `p2p.yaml` that `p2p dev` runs. */
export interface DevelopedProject {
  scope: ProjectScope
  services: { folder: string; keys: ProjectKeys }[]
  /** What differs from a deploy. */
  notes: string[]
}

/**
 * Finds the SDK services of the project to which a folder belongs. Below the project's own folder, only those in `folder` count.
 * @returns undefined if there are none
 * @throws {CliError} P2P_CLI_USAGE if the project's file is invalid
 */
export async function developedProject(cli: CliContext, folder: string): Promise<DevelopedProject | undefined> {
  const project = findLocalProject(cli, folder)
  if (!project) return undefined

  const notes: string[] = []
  const services: DevelopedProject['services'] = []
  const omitted: string[] = []
  for (const service of project.services) {
    const { sdkFolder } = service
    if (sdkFolder !== undefined && (folder === project.folder || (sdkFolder + sep).startsWith(folder + sep)))
      services.push({ folder: sdkFolder, keys: await projectKeys(cli, project, service, notes) })
    else omitted.push(service.key)
  }
  if (services.length === 0) return undefined

  if (omitted.length > 0)
    notes.unshift(
      `Of ${project.name}, only the TypeScript services in this directory run. Left out: ${omitted.join(', ')}`,
    )
  return { scope: scopeOf(project), services, notes }
}

function scopeOf({ name, services }: LocalProject): ProjectScope {
  const byFullName = services.map(({ nameInCluster, nameInDevelopment }) => [nameInCluster, nameInDevelopment])
  const byKey = services.map(({ key, nameInDevelopment }) => [key, nameInDevelopment])
  return {
    project: name,
    id: '',
    services: services.map(({ nameInDevelopment }) => nameInDevelopment),
    keys: Object.fromEntries([...byKey, ...byFullName]),
  }
}

/** @param notes gets a line for each setting that is left out */
async function projectKeys(
  cli: CliContext,
  project: LocalProject,
  { nameInDevelopment: name, keys }: LocalService,
  notes: string[],
): Promise<ProjectKeys> {
  const settings = {
    config: keys.config,
    env: Object.fromEntries(Object.entries(keys.env ?? {}).map(([variable, value]) => [variable, String(value)])),
    grant: [keys.grant ?? []].flat(),
  }
  const request = await requestOf({ ...cli, workingDirectory: project.folder }, settings, asFileKey)

  // Such a file usually holds production's addresses and passwords.
  if (keys['env-file'] !== undefined) notes.push(`${name} gets nothing from "env-file", which is only for deploys`)

  const env: Record<string, string> = {}
  let usesNetwork = (keys.hosts ?? keys.port ?? keys.ports ?? keys.web ?? keys.uses ?? keys.s3) !== undefined
  for (const [variable, written] of Object.entries(request.env ?? {})) {
    if (written === null) continue

    const value = NEEDS_CLUSTER.test(written) ? cli.environment[variable] : written
    if (value !== undefined) env[variable] = value
    else notes.push(`${name} gets no ${variable}, because only a cluster knows its value. Set it in your shell`)
    usesNetwork ||= written.includes('{url:')
  }

  const { net, child_process: childProcess, subject, read = [], write = [] } = request.granted ?? {}
  return {
    name,
    config: request.config ?? {},
    env,
    secrets: Object.keys(keys.secrets ?? {}),
    granted: { net: usesNetwork || net === true, childProcess: childProcess === true, subject, read, write },
  }
}
