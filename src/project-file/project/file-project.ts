import { createReadStream } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { canHoldTasks } from '../../base/services/databases.ts'
import type { ApiDeployRequest } from '../../api/types.ts'
import { CliError, DeployError, messageOf, P2PError } from '../../base/errors.ts'
import { isProductionName } from '../../base/services/environments.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import { decodeText } from '../../base/text/text-encoding.ts'
import { parseUse } from '../../base/services/uses.ts'
import { packBundle, packImage, packInstalled, type PackOptions } from '../../builds/packing/pack-bundle.ts'
import { repositoryOf } from '../../builds/workspaces/repository.ts'
import { excludedPaths } from '../../builds/tool/select-repository-files.ts'
import type { SourceOptions } from '../../builds/packing/pack-dev-bundle.ts'
import { missingGrants, NO_PERMISSIONS, type PackedBundle } from '../../bundles/index.ts'
import type { ProjectSettings } from '../../builds/packing/project-settings.ts'
import type { ReservedFile } from '../../builds/packing/reserved-files.ts'
import { startOrder } from '../../deploy/index.ts'
import { escapePlaceholders } from '../../runtime/index.ts'
import type { Manifest } from '../../service/index.ts'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import { isWithinRoot, outsideRootText } from '../../client/within-root.ts'
import { type FileVariant, fileInheritanceProblems } from '../inheritance/file-inheritance.ts'
import { type InheritedHosts, reportInheritedHosts } from '../inheritance/inherited-hosts.ts'
import { checkLocalBuild } from '../service/check-local-build.ts'
import { checkOptions } from '../service/check-options.ts'
import { deployBody, specOf } from '../service/deploy-flags.ts'
import { loginBody } from '../service/host-login.ts'
import { packDry } from '../service/pack-dry.ts'
import { isFolder } from '../service/service-folder.ts'
import { grantedOf, requestOf, type ServiceSettings } from '../service/service-settings.ts'
import { asFileKey } from '../../deploy/contract/setting-text.ts'
import { missingGrantText } from '../../deploy/contract/text/located-refusal.ts'
import { PREVIEW_ENVIRONMENT } from '../../pushes/contract/previews.ts'
import { SpecError } from '../service/spec-keys.ts'
import { withoutListenAddress } from '../service/variable-flags.ts'
import {
  databaseProblems,
  expandedKeys,
  type FileDatabase,
  manifestOf,
  type ServerRequest,
} from './database-service.ts'
import { autoCopiesOf } from './auto-copies.ts'
import { hintWording } from './hint-wording.ts'
import { hostnamesOf, hostnameWarnings, withHostnames } from './host-placeholder.ts'
import { lacksLocalBuild } from './implied-build.ts'
import { packForBuild } from './pack-for-build.ts'
import { previewFile, previewNameFrom } from './preview.ts'
import { resolveBackup } from './project-backups.ts'
import { fileError, nameInCluster, type ParsedFile, parseProjectFile } from './project-file.ts'
import { type ProjectFlags, refuseServiceFlags } from './project-flags.ts'
import type { ProjectFileService, Project, Uploads } from './project.ts'
import { reservedFiles } from './reserved-files.ts'
import { resolveServices } from './resolve-keys.ts'
import { siblingCalls } from './sibling-calls.ts'
import { MANIFEST_KEYS, type ResolvedKeys, type ServiceKeys } from './service-keys.ts'
import { buildRequest, buildSettings } from './build-key.ts'
import { COMMIT_PLACEHOLDER, withCommit } from './commit-placeholder.ts'
import { askBucketForm, neededOrigins, withOrigin, bucketProblems, expandedBucketKeys } from './bucket-service.ts'
import { s3Variables } from './s3-variables.ts'
import { clientRulesBody } from './client-keys.ts'

const FILE_BYTES_MAX = 1_024 * 1_024

type ResolvedFile = Omit<ParsedFile, 'services'> & { services: Record<string, ResolvedKeys> }

interface FileContext {
  /** Its working directory is that of the file. */
  cli: CliContext
  file: ResolvedFile
  flags: ProjectFlags
  /** Each service's name in the cluster, by its key. */
  names: ReadonlyMap<string, string>
  reserved: readonly ReservedFile[]
  /** The keys of the services whose hosts a preview or an environment leaves out. */
  unrouted: readonly string[]
  hostnames: ReturnType<typeof hostnamesOf>
  /** The keys of the services that have turned out not to be containers. */
  programs: Set<string>
  local: LocalRun | undefined
  /** Set for a preview, a rehearsal and `p2p dev`. */
  isDisposable: boolean
}

/** How `p2p dev` or a rehearsal departs from a deploy. */
export interface LocalRun {
  variant: FileVariant | undefined
  /** Replaces the file, with the changes that one machine needs. */
  file: ParsedFile
  /** Returns the packer of a service that runs in its source folder, or undefined if it needs a real bundle. */
  packerOf?(key: string): ((output: string, options: SourceOptions) => Promise<PackedBundle>) | undefined
}

/** Reads `p2p.yaml`. @throws {CliError} P2P_CLI_USAGE with the file, line and fix of every problem */
export async function readFileProject(
  cli: CliContext,
  path: string,
  provided: ProjectFlags,
  local?: LocalRun,
): Promise<Project> {
  const flags = provided.preview === undefined ? provided : { ...provided, environment: PREVIEW_ENVIRONMENT }
  refuseServiceFlags(flags, ['environment'], 'p2p.yaml')
  await deployBody(cli, flags)
  const absolute = resolve(cli.workingDirectory, path)
  const parsed = local?.file ?? parseProjectFile(await readText(absolute, path), path, flags.environment)
  const original = flags.name ?? (parsed.variants[0] ?? parsed).name
  const preview =
    flags.preview === undefined
      ? undefined
      : { project: original, name: await previewNameFrom(cli, original, flags.preview, flags) }
  const variant = local?.variant ?? variantOf(parsed, preview !== undefined)
  const { file: written, unrouted } = preview
    ? previewFile(cli, parsed, preview)
    : { file: { ...parsed, name: flags.name ?? parsed.name }, unrouted: unroutedKeys(variant) }
  const resolved = resolveServices(written.services, unrouted)
  const services = Object.fromEntries([...resolved].map(([key, { keys }]) => [key, keys]))
  const file = { ...written, services }
  const folder = dirname(absolute)
  const entries = Object.entries(file.services)
  const names = new Map(entries.map(([key, keys]) => [key, nameInCluster(file.name, key, keys)]))
  const reserved = reservedFiles(absolute, file.variants)
  const hostnames = hostnamesOf(written.services, unrouted)
  const context = {
    cli: { ...cli, workingDirectory: folder },
    file,
    flags,
    names,
    reserved,
    unrouted,
    hostnames,
    programs: new Set<string>(),
    local,
    isDisposable: Boolean(preview ?? local),
  }
  const problems = [...nameProblems(context), ...cycleProblems(file), ...taskProblems(file, resolved)]
  const members: ProjectFileService[] = []
  for (const [key, { keys, database, problems: unexpanded }] of resolved) {
    const found = [...unexpanded, ...(database ? databaseProblems(keys, database) : []), ...keyProblems(context, keys)]
    if (keys.bucket) found.push(...bucketProblems(keys))
    const own = found.map(([name, text]) => problemAt(file, key, name, text))
    const backup = resolveBackup(file.name, file.backup, keys.backup)
    if (typeof backup === 'string') own.push(problemAt(file, key, 'backup', `backup: ${backup}`))
    problems.push(...own)
    try {
      if (own.length === 0 && typeof backup !== 'string')
        members.push({
          ...(await (database || keys.bucket
            ? serverMember(context, key, keys, database)
            : appMember(context, key, await withCommit(withHostnames(keys, hostnames), folder)))),
          backup,
        })
    } catch (error) {
      if (!(error instanceof CliError)) throw error
      problems.push(problemAt(file, key, error instanceof SpecError ? error.key : undefined, error.message))
    }
  }
  if (variant) problems.push(...(await fileInheritanceProblems(context.cli, variant)))
  if (problems.length > 0) throw fileError(problems)
  warnOfIdleKeys(cli, entries)
  const warnings = [
    ...hostnameWarnings(written.services, hostnames),
    ...(preview || local ? [] : inheritanceWarnings(context)),
  ]
  for (const warning of warnings) cli.stderr.write(`warning: ${plain(warning)}\n`)
  return {
    name: file.name,
    environmentOf: original === file.name ? undefined : original,
    preview,
    file: path,
    folder,
    isComplete: true,
    undo: file.undo,
    rehearses: file.rehearse === true && !preview,
    ...(provided.environment !== undefined && {
      environment: { name: provided.environment, ...(original !== file.name && { of: original }) },
    }),
    tasks: file.tasks === undefined ? undefined : names.get(file.tasks),
    listed: members,
    async members(session) {
      if (variant?.kind === 'environment') await reportInheritedHosts(cli, session, inheritedHosts(context, variant))
      return members
    },
  }
}

/** @returns undefined for production. An environment that takes the file's own `name` deploys that same project */
function variantOf(file: ParsedFile, isPreview: boolean): FileVariant | undefined {
  const { environment, name, variants } = file
  if (environment === undefined) return undefined
  if (isPreview) return { kind: 'preview', environment, file }

  const isProduction = isProductionName(environment) || name === variants[0]?.name
  return isProduction ? undefined : { kind: 'environment', environment, file }
}

/** Lists the services of an environment whose hosts are production's. They keep the key `hosts`, because it gives them their port. */
function unroutedKeys(variant: FileVariant | undefined): string[] {
  if (variant?.kind !== 'environment') return []

  const { file } = variant
  return Object.keys(file.services).filter(
    (key) => listOf(file.services[key]?.hosts).length > 0 && file.inherits(['services', key, 'hosts']),
  )
}

function inheritedHosts({ file, names, unrouted }: FileContext, { environment }: FileVariant): InheritedHosts[] {
  return unrouted.map((key) => ({
    environment,
    service: names.get(key) as string,
    hosts: listOf(file.services[key]?.hosts),
    override: `set "hosts" under environments.${environment}.services.${key}`,
  }))
}

function warnOfIdleKeys(cli: CliContext, entries: readonly [string, ResolvedKeys][]): void {
  for (const [key, keys] of entries)
    for (const option of ['sticky', 'rate-limit', 'deny'] as const)
      if (keys[option] !== undefined && listOf(keys.hosts).length === 0)
        cli.stderr.write(`warning: "${option}" has no effect until ${key} has "hosts"\n`)
  for (const [key, keys] of entries)
    if (keys['strip-prefix'] && !listOf(keys.hosts).some((host) => stripsPrefix(keys, host)))
      cli.stderr.write(`warning: "strip-prefix" has no effect until ${key} has a host with that path\n`)
  for (const [key, { bucket, hosts }] of entries)
    if (bucket === 'public' && listOf(hosts).length === 0)
      cli.stderr.write(`warning: "bucket: public" has no effect until ${key} has "hosts"\n`)
}

export async function readText(absolute: string, path: string): Promise<string> {
  try {
    const bytes = await buffer(createReadStream(absolute, { end: FILE_BYTES_MAX }))
    if (bytes.length > FILE_BYTES_MAX) throw new Error('it is larger than 1 MiB. Move large values into files')
    return decodeText(bytes)
  } catch (error) {
    throw fileError([`Cannot read ${path}: ${messageOf(error)}`])
  }
}

function problemAt(file: ResolvedFile, service: string, key: string | undefined, text: string): string {
  const path = ['services', service, ...(key === undefined ? [] : [key])]
  return `${file.placeOf(path)}: services.${service}: ${text}`
}

function listOf(value: string | readonly string[] | undefined): string[] {
  return [value ?? []].flat()
}

function nameProblems({ file, names }: FileContext): string[] {
  return [...names].flatMap(([key, name]) => {
    const [first] = [...names].find(([, other]) => other === name) ?? []
    if (first !== key) return problemAt(file, key, 'name', `${first} also has the name ${name}; choose another`)
    return isServiceName(name)
      ? []
      : problemAt(file, key, undefined, `its name ${name} is longer than 63 characters; shorten it`)
  })
}

function taskProblems(file: ResolvedFile, resolved: ReturnType<typeof resolveServices>): string[] {
  const servers = [...resolved].flatMap(([key, { database }]) => (canHoldTasks(database) ? key : []))
  if (file.tasks === undefined || servers.includes(file.tasks)) return []

  const fix = servers.length > 0 ? `use ${servers.join(' or ')}` : 'add one, such as "db: { database: postgres:17 }"'
  const removal = file.removed.includes(file.tasks) ? ', or set "tasks: null" in the environment that removes it' : ''
  return [
    `${file.placeOf(['tasks'])}: tasks: ${file.tasks} is not a service with a PostgreSQL "database"; ${fix}${removal}`,
  ]
}

/** Returns the services that a service waits for or connects to. */
export function neededKeys({ after, uses = {}, dependsOn = [] }: ResolvedKeys): string[] {
  return [
    ...listOf(after).map((text) => text.replace(/=.*/s, '')),
    ...dependsOn.map((each) => (typeof each === 'string' ? each : each.service)),
    ...Object.values(uses).map((target) => parseUse(target).service),
  ]
}

function cycleProblems(file: ResolvedFile): string[] {
  const found = startOrder(
    Object.entries(file.services).map(([service, keys]) => ({
      service,
      dependsOn: neededKeys(keys).map((other) => ({ service: other, healthy: false })),
    })),
  )
  if (!('cycle' in found)) return []
  const [first = ''] = found.cycle
  const key = (['after', 'uses', 'dependsOn'] as const).find((name) => file.services[first]?.[name])
  return [problemAt(file, first, key, `dependency cycle: ${found.cycle.join(' → ')}; remove one of the dependencies`)]
}

/** A host or a name belongs to one project, so an environment that is deployed first would take it from production. */
function inheritanceWarnings({ file, flags, unrouted }: FileContext): string[] {
  return Object.entries(file.services).flatMap(([service, keys]) =>
    (unrouted.includes(service) ? (['name'] as const) : (['hosts', 'name'] as const))
      .filter((key) => listOf(keys[key]).length > 0 && file.inherits(['services', service, key]))
      .map((key) =>
        problemAt(
          file,
          service,
          key,
          `${flags.environment} inherits "${key}", which only one project can have; set it in the environment`,
        ),
      ),
  )
}

/** Returns the names in a service's placeholders of one kind. */
function placeholdersOf({ command, env, exec, container }: ResolvedKeys, kind: 'volume' | 'secret'): string[] {
  const found = JSON.stringify([command, env, exec, container]).matchAll(/\{(\w+):([\w.-]+)(?:\|url|\|key-id)?\}/g)
  return [...found].flatMap(([, each, name = '']) => (each === kind ? name : []))
}

/** Returns the keys that contradict each other or the disk, each with the fix. */
function keyProblems({ cli, file, flags }: FileContext, keys: ResolvedKeys): [key: string, text: string][] {
  const { path, image, command, exec, login, hosts, after, dependsOn } = keys
  const volumes = listOf(keys.volumes).map((text) => text.replace(/[:=].*/s, ''))
  const unknown = placeholdersOf(keys, 'volume').find((name) => !volumes.includes(name))
  // Otherwise the name would refer to a service of the cluster.
  const removed = neededKeys(keys).find((key) => file.removed.includes(key))
  const both = Object.keys(keys.secrets ?? {}).find((name) => Object.hasOwn(keys.env ?? {}, name))
  const outside = listOf(keys.volumes).find((text) => /[:/\\]\.\.([:/\\]|$)|:\.\/?$/.test(text))
  const read = (['path', 'env-file', 'config'] as const).flatMap((key) =>
    [keys[key]].flat().flatMap((each) => (typeof each === 'string' ? { key, each } : [])),
  )
  const forbidden = read.find(({ each }) => !isWithinRoot(cli, each))
  if (forbidden) return [[forbidden.key, outsideRootText(cli, forbidden.each)]]
  const problems: [isProblem: unknown, key: string, text: string][] = [
    [path !== undefined && image !== undefined, 'image', '"path" and "image" cannot be combined; remove one'],
    [
      (path ?? image ?? keys.database ?? keys.bucket) === undefined,
      'path',
      'it needs "path", such as "path: .", or "image" or "database"',
    ],
    [
      keys.settings && keys.database === undefined,
      'settings',
      '"settings" is for a service with "database"; use "env" or "config"',
    ],
    [
      keys.copies && !keys.database && !keys.bucket,
      'copies',
      '"copies" is for a service with "database" or "bucket"; use "count"',
    ],
    [keys.quota && !keys.bucket, 'quota', '"quota" is for a service with "bucket"; remove it'],
    [path !== undefined && !isFolder(cli, path), 'path', `the folder ${path} does not exist; correct "path"`],
    [
      command !== undefined && (exec?.command ?? exec?.args),
      'exec',
      '"command" replaces "exec.command" and "exec.args"; remove it or them',
    ],
    [
      command === undefined && exec && exec.command === undefined,
      'exec',
      '"exec" needs a command; set "command" or "exec.command"',
    ],
    [
      image !== undefined && exec,
      'exec',
      '"exec" is not for a container; use "container.files", "container.env" or "container.cwd"',
    ],
    [image !== undefined && keys.build, 'build', '"build" is for a folder, and an image is already built; remove one'],
    [
      /\{(url|secret|uses|volume):/.test(JSON.stringify(buildSettings(keys.build)?.env ?? {})),
      'build',
      '"build.env" cannot refer to databases, secrets, services or volumes; use a plain value, or "build.secrets"',
    ],
    [login !== undefined && listOf(hosts).length === 0, 'login', '"login" requires "hosts"'],
    [after && dependsOn, 'dependsOn', '"after" and "dependsOn" cannot be combined; remove one'],
    [
      outside,
      'volumes',
      `${outside} is not inside the program's folder; name a subfolder, as in uploads:public/uploads`,
    ],
    [unknown, 'env', `{volume:${unknown}} has no value; add ${unknown} to "volumes"`],
    [
      removed,
      listOf(after).some((text) => text.replace(/=.*/s, '') === removed) ? 'after' : 'uses',
      `it needs ${removed}, which ${flags.environment} removes; change "uses" or "after" there too`,
    ],
    [both, 'env', `${both} is in both "env" and "secrets"; remove one`],
  ]
  return problems.flatMap(([isProblem, key, text]) => (isProblem ? [[key, text] as [string, string]] : []))
}

function secretName(project: string, name: string): string {
  return name.includes('/') ? name.replace(/^\//, '') : `${project}/${name}`
}

/** Resolves the names in a service's keys. Flags on the command line apply to every service. */
function specOfKeys(
  { file, flags, names }: FileContext,
  keys: ResolvedKeys,
  env: [string, unknown][],
): ServiceSettings {
  const mapped = (entries: [string, unknown][], map = (text: string) => text) =>
    entries.length > 0 ? Object.fromEntries(entries.map(([name, value]) => [name, map(String(value))])) : undefined
  const unlessEmpty = (list: string[]) => (list.length > 0 ? list : undefined)
  const inCluster = (text: string): string => text.replace(/^[^:=]+/, (key) => names.get(key) ?? key)
  const dependencies = keys.dependsOn?.map((each) =>
    typeof each === 'string' ? each : `${each.service}${each.healthy ? '=healthy' : ''}`,
  )
  const job = keys.once === true || keys.cron !== undefined
  return {
    ...keys,
    // A deploy applies the whole file, so a service never keeps its current kind of job.
    job,
    pull: flags.pull ?? (keys.pull || undefined),
    platform: flags.platform ?? keys.platform,
    hosts: unlessEmpty(listOf(keys.hosts)),
    label: mapped(Object.entries({ ...keys.label, ...specOf(flags).label })),
    env: mapped(env),
    'env-file': unlessEmpty(listOf(keys['env-file'])),
    secrets: mapped(Object.entries(keys.secrets ?? {}), (name) => secretName(file.name, name)),
    uses: mapped(Object.entries(keys.uses ?? {}), inCluster),
    grant: unlessEmpty([...listOf(keys.grant), ...(flags.grant ?? [])]),
    'healthy-for': (job ? undefined : flags.healthyFor) ?? keys['healthy-for'],
    deadline: flags.deadline ?? keys.deadline,
    after: unlessEmpty(listOf(keys.after ?? dependencies).map(inCluster)),
  }
}

/** Points an error of the packer at the key that caused it. */
function withKey(error: unknown): never {
  const reason = error instanceof DeployError ? error.details['reason'] : undefined
  const key = (['volumes', 'scratch', 'build', 'release', 'command'] as const).find((each) => each === reason)
  throw key ? new SpecError(key, messageOf(error), { cause: error }) : error
}

/** The coordinator decides how a database or a bucket runs. Until then, only the user's own keys are checked. @throws {SpecError} */
async function serverMember(
  context: FileContext,
  key: string,
  keys: ResolvedKeys,
  database: FileDatabase | undefined,
): Promise<ProjectFileService> {
  const memberAs = (manifest: Manifest): Promise<ProjectFileService> =>
    memberOf(context, key, database ? expandedKeys(keys, database, manifest) : expandedBucketKeys(key, keys, manifest))
  const member = await memberAs({ container: {} })
  const request = serverRequest(context, key, keys)
  return {
    ...member,
    async prepare(uploads) {
      const note = (text: string): void => uploads.note(`${member.name}: ${text}`)
      const manifest = database
        ? await manifestOf(uploads.session, request, { keys, database }, note)
        : (await askBucketForm(uploads.session, { ...request, hostname: context.hostnames.get(key) }, keys, note))
            .manifest
      return (await memberAs(manifest)).prepare(uploads)
    },
  }
}

function serverRequest(context: FileContext, key: string, keys: ResolvedKeys): ServerRequest {
  return {
    project: context.file.name,
    service: context.names.get(key) as string,
    labels: specOfKeys(context, keys, []).label ?? {},
    autoCopies: autoCopiesOf(context, keys),
  }
}

/** The coordinator completes the addresses of buckets, because it knows the gateways. @throws {SpecError} */
async function appMember(context: FileContext, key: string, keys: ResolvedKeys): Promise<ProjectFileService> {
  const member = await memberOf(context, key, keys)
  const needed = neededOrigins(keys)
  const buckets = Object.entries(context.file.services).filter(([other]) => needed.includes(other))
  if (buckets.length === 0) return member

  return {
    ...member,
    async prepare(uploads) {
      let complete = keys
      for (const [bucket, bucketKeys] of buckets) {
        const hostname = context.hostnames.get(bucket)
        const request = { ...serverRequest(context, bucket, bucketKeys), hostname }
        const { origin = `https://${hostname}` } = await askBucketForm(uploads.session, request, bucketKeys)
        uploads.note(
          `${key} reaches ${bucket} at ${origin}, so uploads fail unless the nodes can resolve that name. If the app signs no links, use ${bucket}.local`,
        )
        complete = withOrigin(complete, bucket, origin)
      }
      return (await memberOf(context, key, complete)).prepare(uploads)
    },
  }
}

/** @throws {SpecError} */
async function memberOf(context: FileContext, key: string, keys: ResolvedKeys): Promise<ProjectFileService> {
  const { cli, file, names, reserved } = context
  const name = names.get(key) as string
  // A deployment's variables are passed as written. Those with placeholders go into the manifest, where the node expands them.
  const { expanded = [], literal = [] } = Object.groupBy(Object.entries(keys.env ?? {}), ([, value]) =>
    escapePlaceholders(String(value)) !== value ? 'expanded' : 'literal',
  )
  const spec = specOfKeys(context, keys, literal)
  const { job, ...body } = await requestOf(cli, spec, asFileKey)
  for (const [variable] of expanded) delete body.env?.[variable]
  const manifest: Record<string, unknown> = Object.fromEntries(
    Object.entries(keys).filter(
      ([each]) =>
        (each in MANIFEST_KEYS && each !== 'dependsOn') || each === 'managedDatabase' || each === 'managedBucket',
    ),
  )
  if (expanded.length > 0) manifest['env'] = Object.fromEntries(expanded)
  const listens = (spec.hosts ?? keys.port ?? keys.ports ?? keys.web) !== undefined
  const { child_process: childProcess, ...granted } = grantedOf(listOf(keys.grant))
  const volumes = listOf(keys.volumes).map((text) => {
    const [written = '', path, mode] = text.split(':')
    const [local = '', inProject = local] = written.split('=')
    return { local, inProject, path, mode }
  })
  const settings: ProjectSettings = {
    manifest,
    command: keys.command,
    listens,
    hasHosts: spec.hosts !== undefined,
    permissions: {
      ...granted,
      childProcess,
      net: granted.net || spec.uses !== undefined || Object.keys(keys.ports ?? {}).length > 0,
    },
    volumes: volumes.map(({ local, path, mode }) => ({ name: local, path, isReadOnly: mode === 'ro' })),
  }
  const folder = keys.path === undefined ? undefined : resolve(cli.workingDirectory, keys.path)
  const { image, port, pull, platform } = keys
  const packOptions = {
    name,
    project: settings,
    hosts: spec.hosts,
    reserved,
    secretsOf: async (): Promise<string[]> => Object.keys(body.secrets ?? {}),
    releaseCommandOf: async () => body.release,
  }
  const mayImplyBuild = cli.pushVariables !== undefined && keys.build === undefined && folder !== undefined
  const isBuildImplied = mayImplyBuild && (await lacksLocalBuild(folder, packOptions))
  const build = buildSettings(isBuildImplied || keys.build)
  const forBuild = {
    variables: Object.keys({ ...body.env, ...keys.env }),
    values: Object.values({ ...body.env, ...keys.env }).map(String),
    labels: spec.label ?? {},
    excluded: Object.values(file.services).flatMap(({ path = '.', files }) =>
      excludedPaths(files, path).map((each) => resolve(cli.workingDirectory, each)),
    ),
    omitsRepository: folder !== undefined && !isWithinRoot(cli, repositoryOf(folder) ?? folder),
    siblings: Object.entries(file.services).flatMap(([other, { path, web }]) =>
      path === keys.path && web?.files === undefined ? (names.get(other) ?? []) : [],
    ),
  }
  const isShared = (variable: string): boolean => Object.hasOwn(file.env ?? {}, variable)

  /** @param uploads absent for a dry run */
  const pack = async (output: string, shared: PackOptions, uploads?: Uploads) => {
    const options = { ...shared, ...packOptions }
    const packDevBundle = context.local?.packerOf?.(key)
    const packed = await (packDevBundle
      ? packDevBundle(output, options)
      : folder !== undefined
        ? build
          ? packForBuild({ ...forBuild, session: uploads?.session, folder, build }, output, options)
          : packBundle(folder, output, options)
        : image !== undefined
          ? packImage(image, output, options, cli.workingDirectory)
          : packInstalled(output, options)
    ).catch(withKey)
    // A static site has no use for the variables of the whole project, which is not a mistake.
    const isUnused = packed.runs === 'files' && Object.keys(spec.env ?? {}).every(isShared)
    if (!packed.manifest.manifest.container) context.programs.add(key)
    // `--pull` and `--platform` are for the project's containers, and a mistake only if it has none.
    const own = context.programs.size < names.size ? { ...spec, pull: pull || undefined, platform } : spec
    const checked = isUnused ? { ...own, env: undefined } : { ...own }
    // The port belongs to the Dockerfile that the file has turned off.
    if (port !== undefined && context.programs.has(key) && ignoresDockerfile(keys)) {
      uploads?.note(`${name} runs without its Dockerfile, so "port" is not used. The app has to listen on PORT`)
      checked.port = undefined
    }
    await checkOptions(uploads?.session, packed, checked, asFileKey)
    return { packed, isUnused }
  }
  const grantsFor = ({ permissions }: Manifest) => {
    const impliesNet = permissions?.net && (listens || spec.uses || image !== undefined)
    return { ...grantedOf(spec.grant ?? []), ...(impliesNet && { net: true }) }
  }

  return {
    name,
    async check() {
      if (folder === undefined) return
      const worded = await hintWording(folder)
      const packed = await packDry(folder, async (...dry) => (await pack(...dry)).packed).catch((error: unknown) => {
        if (error instanceof P2PError && worded) error.message = worded(error.message)
        throw error
      })
      if (!packed) return

      // In a deploy, the coordinator compares these.
      const { manifest: written } = packed.manifest
      const { child_process: mayStart, ...others } = grantsFor(written)
      const requested = written.permissions ?? NO_PERMISSIONS
      if (missingGrants(requested, { ...others, childProcess: mayStart }).length > 0)
        throw new SpecError('grant', missingGrantText(missingGrants(requested, NO_PERMISSIONS)))
    },
    placeOf: (own) => file.placeOf(['services', key, ...(own === undefined ? [] : [own])]),
    namesImage: folder === undefined,
    async prepare(uploads) {
      if (isBuildImplied)
        uploads.note(`${name} is built on a node, because the commit lacks its packages or build output`)
      const bundle = await uploads.upload(
        {
          job: spec.job ?? false,
          once: spec.once || undefined,
          cron: spec.cron,
          name,
          image,
          port,
          pull: spec.pull || undefined,
          platform: spec.platform,
          host: spec.hosts,
          buildsOnNode: build !== undefined,
          reserved,
          label: spec.label && Object.entries(spec.label).map((pair) => pair.join('=')),
        },
        async (output, shared) => {
          const { packed, isUnused } = await pack(output, shared, uploads)
          const { env } = body
          if (isUnused) delete body.env
          if (folder === undefined) return packed
          const labels = async () => spec.label ?? {}
          const local = { folder, env, labels, force: context.flags.force, isInProject: true }
          return checkLocalBuild(cli, uploads.session, packed, local)
        },
        await hintWording(folder),
      )
      if (!bundle) return undefined
      const { secrets = [], uses = {}, dependsOn, web, exec, container } = bundle.manifest
      const ownUses = Object.entries(uses).flatMap(([use, target]) => {
        const { service, port: targetPort } = parseUse(target)
        return names.has(service) ? [[use, `${names.get(service)}:${targetPort}`] as const] : []
      })
      const ownSecrets = [...secrets, ...placeholdersOf(keys, 'secret')].map((own) => [own, `${file.name}/${own}`])
      const request: ApiDeployRequest = {
        ...(dependsOn && {
          depends_on: dependsOn
            .map((each) => (typeof each === 'string' ? { service: each, healthy: false } : each))
            .map(({ service, healthy }) => ({ service: names.get(service) ?? service, healthy })),
        }),
        ...body,
        ...(job && { job }),
        ...(body.env && (exec ?? container) && web && { env: withoutListenAddress(cli, body.env, spec.env) }),
        artifact: bundle.digest,
        granted: grantsFor(bundle.manifest),
        // What the folder's manifest needs comes from the project too, so that staging never receives what belongs to production.
        secrets: { ...Object.fromEntries(ownSecrets), ...body.secrets },
        uses: { ...Object.fromEntries(ownUses), ...body.uses },
        volumes: Object.fromEntries(volumes.map(({ local, inProject }) => [local, inProject])),
        ...(keys.keep && {
          keep: Object.entries(keys.keep).map(([path, volume]) => ({ path, volume: volume || null })),
        }),
      }
      return {
        service: name,
        ...(name !== `${file.name}-${key}` && { key }),
        ...(folder !== undefined && !exec && !container && names.size > 1 && { calls: siblingCalls(folder, names) }),
        request,
        build:
          bundle.build &&
          buildRequest(build ?? {}, bundle.build, {
            ofService: keys.secrets ?? {},
            inCluster: (own) => secretName(file.name, own),
          }),
        ...(keys.generated.length > 0 && {
          generated_secrets: keys.generated.map((each) => ({ ...each, name: secretName(file.name, each.name) })),
        }),
        hosts: (context.unrouted.includes(key) ? [] : (spec.hosts ?? [])).map((host) => ({
          host,
          ...loginBody(keys.login ?? web?.login),
          ...(keys.sticky !== undefined && { sticky: keys.sticky }),
          ...(stripsPrefix(keys, host) && { strip_prefix: true }),
          ...clientRulesBody(keys['rate-limit'], keys.deny),
        })),
        ...(keys['start-empty'] && { start_empty: listOf(keys['start-empty']) }),
        // An environment must not take over a service that the file names for production.
        adopts: keys.name !== undefined && !file.inherits(['services', key, 'name']),
        definition: JSON.stringify(definitionOf(keys.written)),
      }
    },
  }
}

function ignoresDockerfile({ build, container }: ResolvedKeys): boolean {
  return container === false || buildSettings(build)?.dockerfile === false
}

/** Whether "strip-prefix" lists the path of a host. */
function stripsPrefix(keys: ResolvedKeys, host: string): boolean {
  return listOf(keys['strip-prefix']).includes(host.replaceAll(/^[^/]+|\/$/g, ''))
}

/** Returns the keys that `p2p export` cannot read from a deployment. */
function definitionOf(keys: ServiceKeys): object {
  const { path, build, image, database, copies, settings, command, port, pull, platform, volumes, keep } = keys
  const manifest = Object.entries(keys).filter(([key]) => key in MANIFEST_KEYS && key !== 'dependsOn')
  const env = Object.entries(keys.env ?? {}).filter(([, value]) => hasPlaceholders(String(value)))
  // The export takes these values from the deployment, and has to know only that they do not come from `s3`.
  const overridden = Object.keys(s3Variables({ s3: keys.s3 })).filter((name) => keys.env?.[name] !== undefined)
  env.unshift(...overridden.map((name): [string, string] => [name, '']))
  const secrets = Object.entries(keys.secrets ?? {}).filter(
    ([, value]) => database !== undefined || typeof value !== 'string',
  )
  const own = { path, build, image, database, copies, settings, command, port, pull, platform, volumes, keep }
  return {
    bucket: keys.bucket,
    ...own,
    quota: keys.quota,
    s3: keys.s3,
    ...(keys.backup === false && { backup: false }),
    ...Object.fromEntries(manifest),
    ...(env.length > 0 && { env: Object.fromEntries(env) }),
    ...(secrets.length > 0 && { secrets: Object.fromEntries(secrets) }),
  }
}

function hasPlaceholders(text: string): boolean {
  return escapePlaceholders(text) !== text || /\{(url|host):/.test(text) || text.includes(COMMIT_PLACEHOLDER)
}
