import { dirname, resolve } from 'node:path'
import type { ApiDeployment, ApiDeployRequest } from '../../api/types.ts'
import { usageError } from '../../base/errors.ts'
import { ENGINE_LABEL } from '../../base/cluster/member.ts'
import { isProductionName } from '../../base/services/environments.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import { missingGrants, NO_PERMISSIONS } from '../../bundles/index.ts'
import { packContainer } from '../../builds/packing/pack-container.ts'
import { PREVIEW_ENVIRONMENT, previewProjectOf } from '../../pushes/contract/previews.ts'
import type { CliContext } from '../../client/context.ts'
import type { Session } from '../../client/session/connect.ts'
import { plain } from '../../client/terminal/style.ts'
import { composeInheritanceProblems } from '../inheritance/compose-inheritance.ts'
import { type ComposeOrigins, composeOrigins } from '../inheritance/compose-origins.ts'
import { type InheritedHosts, reportInheritedHosts } from '../inheritance/inherited-hosts.ts'
import { deployBody } from '../service/deploy-flags.ts'
import { imageError, isImageError } from '../../builds/registry/image-reference.ts'
import { grantedOf } from '../service/service-settings.ts'
import { loginBody } from '../service/host-login.ts'
import { previewNameFrom, withPreviewName } from '../project/preview.ts'
import { type ProjectFlags, refuseServiceFlags } from '../project/project-flags.ts'
import type { ProjectFileService, Project } from '../project/project.ts'
import { composeExtensions, type RequestExtensions } from './compose-extensions.ts'
import { type ComposeProject, placeInFiles, readComposeFile, refusal } from './compose-file.ts'
import { type ProjectService, projectServices } from './compose-services.ts'
import { asMountError, CREDENTIAL_FIX } from './mount-advice.ts'

/** A database may initialise its volume at the first start, and Compose itself would wait indefinitely. */
const DEADLINE_MS_MIN = 120_000

/** Reads a Compose file as a project. @throws {CliError} P2P_CLI_USAGE naming everything that is not supported */
export async function readComposeProject(
  cli: CliContext,
  [file, ...others]: readonly [string, ...string[]],
  flags: ProjectFlags,
): Promise<Project> {
  refuseServiceFlags(flags, ['host', 'login', 'merge', 'environment'], 'a Compose file')
  const {
    force: _force,
    reason: _reason,
    is_intended: _isIntended,
    check: _check,
    ...requested
  } = await deployBody(cli, flags)
  const found = await readComposeFile(cli, file, ...others)
  const original = flags.name ?? found.name
  const preview =
    flags.preview === undefined
      ? undefined
      : { project: original, name: await previewNameFrom(cli, original, flags.preview, flags) }
  const name = preview ? previewProjectOf(original, preview.name) : (flags.name ?? nameIn(original, flags.environment))
  const project = { ...found, name }
  // A push names the project itself.
  const suffix = `-${flags.environment}`
  const environmentOf =
    flags.environment !== undefined && name.endsWith(suffix) ? name.slice(0, -suffix.length) : undefined
  const folder = dirname(resolve(cli.workingDirectory, file))
  const extensions = composeExtensions(project.name, project.yaml, preview !== undefined)
  const { backups, oldKeys, requests, shared } = extensions
  project.problems.push(...extensions.problems)
  const environment = preview ? PREVIEW_ENVIRONMENT : flags.environment
  const isVariant = environment !== undefined && !isProductionName(environment)
  const origins = isVariant ? await composeOrigins(cli, [file, ...others], environment) : undefined
  if (isVariant && origins) {
    const variant = { environment, files: [file, ...others] as const, project, origins, shared, backups }
    project.problems.push(...(await composeInheritanceProblems(cli, variant)))
  }
  if (preview) unpublishPorts(cli, project)
  const { services, notes } = projectServices(file, { project, oldKeys, folder, environment: cli.environment })
  for (const note of notes) cli.stderr.write(`${plain(note)}\n`)
  const other = services.find(
    ({ platform = flags.platform }) => flags.platform !== undefined && platform !== flags.platform,
  )
  if (other) throw refusal(file, [`services.${other.key}.platform: it contradicts --platform; remove one of them`])
  const listed = [...hostsOf(file, services, extensions.hosts, flags.host ?? [])]
  const hosts = new Map(preview ? withPreviewName(listed, preview.name) : listed)
  checkLogins(file, requests, hosts, flags)
  if (preview && hosts.size === 0)
    cli.stderr.write('warning: The file gives the preview no host. Add "x-p2p-preview-hosts" to a service\n')
  for (const [key, { sticky, clientRules }] of preview ? [] : requests) {
    if (hosts.get(key)?.length) continue

    const until = `no effect until ${plain(key)} has "x-p2p-hosts"`
    if (sticky !== undefined) cli.stderr.write(`warning: "x-p2p-sticky" has ${until}\n`)
    if (clientRules?.rate_limit ?? clientRules?.deny)
      cli.stderr.write(`warning: "x-p2p-rate-limit" and "x-p2p-deny" have ${until}\n`)
  }
  const inherited = origins && !preview ? leaveOutProductionHosts(cli, { services, hosts, origins, flags }) : []
  const placeOf = (path: readonly string[]): string => placeInFiles(cli, [file, ...others], path)
  return {
    name: project.name,
    environmentOf,
    preview,
    file,
    folder,
    isComplete: false,
    ...(flags.environment !== undefined && {
      environment: { name: flags.environment, ...(environmentOf !== undefined && { of: environmentOf }) },
    }),
    async members(session) {
      await reportInheritedHosts(cli, session, inherited)

      const deployed = await deployedServices(session, project.name)
      const context = { placeOf, folder, flags, requested, deployed }
      return services.map((service) => ({
        ...memberOf(service, hosts.get(service.key) ?? [], requests.get(service.key) ?? {}, context),
        backup: backups.get(service.key),
      }))
    },
  }
}

/** Returns a project's deployments, and the containers without a project that are in its network, because the deploy adopts them. */
async function deployedServices(session: Session, project: string): Promise<ApiDeployment[]> {
  const [{ artifacts }, { deployments }] = await Promise.all([
    session.call('GET /api/artifacts'),
    session.call('GET /api/deployments'),
  ])
  const inNetwork = artifacts.filter(({ container }) => container?.network === project).map(({ digest }) => digest)
  return deployments
    .map(({ deployment }) => deployment)
    .filter((each) => (each.project === undefined ? inNetwork.includes(each.artifact) : each.project === project))
}

/** @throws {CliError} P2P_CLI_USAGE */
function nameIn(project: string, environment: string | undefined): string {
  if (environment === undefined) return project
  if (isServiceName(environment)) return `${project}-${environment}`

  throw usageError(`Invalid --environment "${plain(environment)}": expected a name such as staging`)
}

interface EnvironmentHosts {
  services: readonly ProjectService[]
  /** By Compose service. */
  hosts: Map<string, string[]>
  origins: ComposeOrigins
  flags: ProjectFlags
}

/** Removes production's hosts from `hosts`, unless the environment's variables, its files or `--host` name them too. */
function leaveOutProductionHosts(
  cli: CliContext,
  { services, hosts, origins, flags }: EnvironmentHosts,
): InheritedHosts[] {
  const provided = (flags.host ?? []).map((text) => text.replace(/^[\w.-]+=/, ''))
  const isInherited = (host: string): boolean =>
    origins.productionHosts.includes(host) && !provided.includes(host) && !origins.isOwn({ text: host, part: '' })

  const inherited: InheritedHosts[] = []
  for (const { key, name } of services) {
    const { own = [], ofProduction } = Object.groupBy(hosts.get(key) ?? [], (host) =>
      isInherited(host) ? 'ofProduction' : 'own',
    )
    if (ofProduction === undefined) continue

    hosts.set(key, own)
    const override = cli.pushVariables
      ? `write \${SITE} in "x-p2p-hosts" of ${key}, and run "p2p secrets set ${cli.pushVariables.prefix}/SITE"`
      : `add --host ${key}=NAME`
    inherited.push({ environment: flags.environment ?? '', service: name, hosts: ofProduction, override })
  }
  return inherited
}

/** Refuses an `x-p2p-login` that would have no effect. A preview may lack the hosts that production has. */
function checkLogins(
  file: string,
  requests: ReadonlyMap<string, RequestExtensions>,
  hosts: ReadonlyMap<string, readonly string[]>,
  flags: ProjectFlags,
): void {
  const problems: string[] = []
  for (const [key, { login }] of requests) {
    if (login === undefined) continue

    const place = `services.${key}.x-p2p-login`
    if (flags.login !== undefined && flags.login !== login)
      problems.push(`${place}: it contradicts --login ${flags.login}; change the key, and omit the flag`)
    if (flags.preview === undefined && !hosts.get(key)?.length)
      problems.push(`${place}: the service has no host to protect; add "x-p2p-hosts", or remove the key`)
  }

  if (problems.length > 0) throw refusal(file, problems)
}

/** Production and other previews would want the same ports of the node, so a preview gets free ones on loopback. */
function unpublishPorts(cli: CliContext, { services }: ComposeProject): void {
  for (const [key, service] of Object.entries(services)) {
    if (!service.ports.some(({ published, host_ip: address }) => published ?? address)) continue
    cli.stderr.write(`warning: Left out of the preview: the node's ports and addresses in ${plain(key)}.ports\n`)
    service.ports = service.ports.map(({ target, protocol }) => ({ target, protocol }))
  }
}

interface MemberContext {
  placeOf: (path: readonly string[]) => string
  folder: string
  flags: ProjectFlags
  /** What the flags ask of every service. */
  requested: ApiDeployRequest
  /** The project's current services. */
  deployed: readonly ApiDeployment[]
}

function memberOf(
  service: ProjectService,
  hosts: readonly string[],
  { login, sticky, clientRules, check, startEmpty }: RequestExtensions,
  { placeOf, folder, flags, requested, deployed }: MemberContext,
): ProjectFileService {
  const { name, manifest, texts, platform = flags.platform } = service
  const current = deployed.find((deployment) => deployment.service === name)
  // A deployment does not record whether the user chose its deadline, so any other value counts as chosen.
  const customDeadlineMs = current?.deadline_ms === DEADLINE_MS_MIN ? undefined : current?.deadline_ms
  const labels = labelsOf(requested, current ?? deployed[0])
  const label = Object.entries(labels).map((pair) => pair.join('='))
  return {
    name,
    grants: missingGrants({ ...NO_PERMISSIONS, ...manifest.permissions }, NO_PERMISSIONS),
    namesImage: manifest.container?.image !== undefined,
    async prepare(uploads) {
      const bundle = await uploads.upload({ ...flags, label, ...(platform && { platform }) }, (file, shared) =>
        packContainer(folder, manifest, file, {
          ...shared,
          texts,
          credentialFix: CREDENTIAL_FIX,
        }).catch((error: unknown) => {
          if (!isImageError(error)) throw asMountError(service.key, error)
          throw imageError(`${placeOf(['services', service.key, 'image'])}: ${error.message}`)
        }),
      )
      if (!bundle) return undefined
      const request: ApiDeployRequest = {
        deadline_ms: customDeadlineMs ?? Math.max(DEADLINE_MS_MIN, bundle.manifest.startTimeoutMs ?? 0),
        // A service that is new in the file gets the network access that the project already has.
        ...(!current && deployed.some(({ granted }) => granted.net) && { granted: grantedOf(['net']) }),
        ...(current?.check !== undefined && { check: true }),
        ...requested,
        ...(check !== undefined && { check }),
        ...service.request,
        artifact: bundle.digest,
        placement: { labels },
        secrets: Object.fromEntries(Object.keys(service.secrets).map((own) => [own, `${name}/${own}`])),
      }
      return {
        service: name,
        request,
        ...(bundle.build && { build: bundle.build }),
        start_empty: startEmpty,
        secret_values: Object.entries(service.secrets).map(([own, value]) => ({ name: `${name}/${own}`, value })),
        hosts: hosts.map((host) => ({
          host,
          ...loginBody(login ?? flags.login),
          ...(sticky !== undefined && { sticky }),
          ...clientRules,
        })),
      }
    },
  }
}

function labelsOf(requested: ApiDeployRequest, current: ApiDeployment | undefined): Record<string, string> {
  const { [ENGINE_LABEL]: _engine, ...existing } = current?.placement.labels ?? {}
  return requested.placement?.labels ?? existing
}

/** Adds each `--host SERVICE=NAME` to the hosts that are written in the file. @returns the hosts by Compose service */
function hostsOf(
  file: string,
  services: readonly ProjectService[],
  written: ReadonlyMap<string, string[]>,
  provided: readonly string[],
): Map<string, string[]> {
  const routable = services.filter(({ manifest, request }) => manifest.web && !request.job).map(({ key }) => key)
  const problems = [...written]
    .filter(([key, hosts]) => hosts.length > 0 && !routable.includes(key))
    .map(([key]) => `services.${key}: a service with hosts needs a TCP port; add "expose" or "ports"`)
  if (problems.length > 0) throw refusal(file, problems)
  const hosts = new Map(written)
  for (const text of provided) {
    const [, key = routable.length === 1 ? routable[0] : undefined, host = ''] =
      /^(?:([\w.-]+)=)?(.*)$/s.exec(text) ?? []
    if (key === undefined || !routable.includes(key)) {
      const message = `Invalid --host "${text}": expected SERVICE=NAME for a service with "ports" or "expose" (${routable.join(', ') || 'the file has none'})`
      throw usageError(message)
    }
    hosts.set(key, [...new Set([...(hosts.get(key) ?? []), host])])
  }
  return hosts
}
