/* Reads a project as `p2p dev` deploys it. */
import { dirname, join, relative, resolve } from 'node:path'
import { isWithin } from '../../base/system/is-within.ts'
import { packDevBundle } from '../../builds/packing/pack-dev-bundle.ts'
import type { CliContext } from '../../client/context.ts'
import type { Session } from '../../client/session/connect.ts'
import type { Manifest } from '../../service/index.ts'
import { type LocalRun, neededKeys, readFileProject, readText } from '../project/file-project.ts'
import { nameInCluster, type ParsedFile } from '../project/project-file.ts'
import type { ProjectFileService } from '../project/project.ts'
import { resolveServices } from '../project/resolve-keys.ts'
import type { ServiceKeys } from '../project/service-keys.ts'
import { siblingCalls } from '../project/sibling-calls.ts'
import { folderProblems, projectProblems } from './check-deployable.ts'
import { implicitFile } from './implicit-file.ts'
import { LOCAL_ENVIRONMENT, localFile, type LocalMachine, parseLocalFile } from './local-file.ts'
import { type SourceService, sourceService } from './source-service.ts'

export interface LocalPlanOptions extends LocalMachine {
  /** The real path of the file. Without one, the services are `folder` or its subfolders. */
  file: string | undefined
  /** Only the services in this folder run, with what they need. */
  folder: string
  canMount: boolean
  /** See `SourceLink.attempt`. */
  attemptOf: (service: string, hasReleaseCommand: boolean) => number
}

export interface LocalMember {
  key: string
  keys: ServiceKeys
  member: ProjectFileService
  /** Absent for a database, a bucket and a container. */
  source: SourceService | undefined
  /** Why a deploy would refuse it. */
  refusal: string | undefined
  /** Set once a service with `source` has been packed. */
  manifest?: Manifest
}

export interface LocalPlan {
  name: string
  file: string | undefined
  /** The name of the database that holds its tasks. */
  tasks: string | undefined
  members: LocalMember[]
  /** The absolute paths of the other files that its settings come from. */
  settingsFiles: string[]
  /** What differs from a deploy. */
  notes: string[]
}

/** @throws {CliError} P2P_CLI_USAGE with the file, line and fix of every problem */
export async function readLocalPlan(cli: CliContext, session: Session, options: LocalPlanOptions): Promise<LocalPlan> {
  const root = options.file === undefined ? options.folder : dirname(options.file)
  const shown = relative(cli.workingDirectory, options.file ?? join(root, 'p2p.yaml'))
  const written =
    options.file === undefined ? await implicitFile(root) : parseLocalFile(await readText(options.file, shown), shown)
  const { file, notes } = localFile(written, options)

  const sources = new Map<string, SourceService>()
  for (const [key, keys] of Object.entries(file.services)) {
    const source = sourceService(root, key, keys, options.canMount)
    if (!source) continue
    sources.set(key, source)
    file.services[key] = source.keys
  }

  const members: LocalMember[] = []
  const packerOf: LocalRun['packerOf'] = (key) => {
    const local = members.find((each) => each.key === key)
    if (!local?.source) return undefined

    const { folder, path, line } = local.source
    return async (output, packOptions) => {
      const attemptOf = (hasReleaseCommand: boolean): number => options.attemptOf(packOptions.name, hasReleaseCommand)
      const packed = await packDevBundle({ folder, path, line, attemptOf }, output, packOptions)
      local.manifest = packed.manifest.manifest
      return packed
    }
  }
  // Without a file, there is no production to inherit from.
  const variant =
    options.file === undefined
      ? undefined
      : ({ kind: 'development', environment: LOCAL_ENVIRONMENT, file: written } as const)
  const project = await readFileProject(cli, shown, { job: true }, { variant, file, packerOf })

  const listed = await project.members(session)

  const chosen = chosenKeys(file, root, options.folder)
  const omitted = Object.keys(file.services).filter((key) => !chosen.has(key))
  if (omitted.length > 0)
    notes.unshift(`Not started, because nothing in this directory needs them: ${omitted.join(', ')}`)

  const refusals = await (options.file === undefined
    ? folderProblems(root)
    : projectProblems(cli, options.file, [...chosen]))
  for (const [key, keys] of Object.entries(file.services)) {
    const refusal = refusals.get(options.file === undefined ? resolve(root, keys.path ?? '') : key)?.message
    const member = listed.find(({ name }) => name === nameInCluster(file.name, key, keys))
    if (member && chosen.has(key)) members.push({ key, keys, member, source: sources.get(key), refusal })
  }
  notes.push(...members.flatMap(({ source }) => source?.notes ?? []))

  const named = members.flatMap(({ keys }) =>
    [keys['env-file'] ?? [], typeof keys.config === 'string' ? keys.config : []].flat(),
  )
  const settingsFiles = named.map((path) => resolve(root, path))
  return { name: file.name, file: options.file, tasks: project.tasks, members, settingsFiles, notes }
}

/** Databases and buckets always run, so that they keep their data attached. */
function chosenKeys({ name, services }: ParsedFile, root: string, folder: string): Set<string> {
  if (folder === root) return new Set(Object.keys(services))

  const resolved = resolveServices(services)
  const names = new Map(Object.entries(services).map(([key, keys]) => [key, nameInCluster(name, key, keys)]))
  const isChosen = ({ path, database, bucket }: ServiceKeys): boolean =>
    (database ?? bucket) !== undefined || (path !== undefined && isWithin(resolve(root, path), folder))

  const chosen = new Set(Object.keys(services).filter((key) => isChosen(services[key] ?? {})))
  for (const key of chosen) {
    const keys = resolved.get(key)?.keys
    if (!keys) continue

    const calls = keys.path === undefined ? [] : siblingCalls(resolve(root, keys.path), names)
    const called = [...names].filter(([, each]) => calls.some((call) => call.split('/')[0] === each))
    for (const other of [...neededKeys(keys), ...called.map(([each]) => each)]) chosen.add(other)
  }
  return chosen
}
