import { type PreviewSettings, previewPrefixOf } from '../../contract/previews.ts'
import type { RehearsedHost } from '../../contract/rehearsals.ts'
import type { ProjectRequest, RequestedService } from '../../../deploy/contract/project.ts'
import { limitsOf } from '../../../deploy/contract/rights.ts'

export interface ConfinementFacts {
  settings: PreviewSettings
  /** The preview's current services. */
  services: readonly string[]
  isBucket(artifact: string): boolean
  hasSecret(name: string): boolean
  isForeignSecret(name: string): boolean
}

/**
 * Gives a preview's request the rights of a token for that one project, whoever sent it, and leaves out what previews never have.
 * `limitRefusals` and the plan of the hosts then check the result.
 */
export function confineRequest(request: ProjectRequest, name: string, facts: ConfinementFacts): ProjectRequest {
  const { settings } = facts
  const { instances, memoryMb } = settings
  const isRehearsal = request.preview?.isRehearsal
  const lowered: string[] = []
  const shared = `${previewPrefixOf(settings.project)}/`
  const own = `${request.project}/`
  const generated = request.services.flatMap(({ generatedSecrets = [] }) =>
    generatedSecrets.map((secret) => secret.name),
  )
  // The file's `password` is the preview's own secret if it has one, and otherwise the one that all previews share.
  const resolve = (secret: string): string =>
    secret.startsWith(own) && !facts.hasSecret(secret) && !generated.includes(secret)
      ? shared + secret.slice(own.length)
      : secret
  const isScheduled = ({ request: { job } }: RequestedService): boolean => job?.kind === 'cron'
  const services = request.services
    .filter((wanted) => !isScheduled(wanted))
    .map((wanted): RequestedService => {
      const limited = { ...wanted.request }
      const { secrets, count = 1, reserve } = limited
      if (count === 'every' || count > instances) {
        limited.count = instances
        lowered.push(`the count of ${wanted.service} to ${instances}`)
      }
      if (reserve && reserve.memoryMb > memoryMb) {
        limited.reserve = { ...reserve, memoryMb }
        lowered.push(`the memory of ${wanted.service} to ${memoryMb} MB`)
      }
      // S3 clients cannot sign in. A preview's bucket starts empty, and checks signatures itself.
      const isOpen = settings.isPublic || facts.isBucket(limited.artifact ?? '')
      return {
        ...wanted,
        request: { ...limited, ...(secrets && { secrets: renamed(secrets, resolve) }) },
        build: wanted.build && { ...wanted.build, secrets: renamed(wanted.build.secrets ?? {}, resolve) },
        hosts: isRehearsal
          ? []
          : wanted.hosts?.map((host) => (isOpen ? host : { ...host, login: host.login ?? 'viewer' })),
        backup: false,
        adopts: false,
      }
    })
  const secrets = services.flatMap(({ request: { secrets: ofService = {} }, build }) =>
    [...Object.values(ofService), ...Object.values(build?.secrets ?? {})].flatMap((secret) => secret ?? []),
  )
  const leftOut = request.services.flatMap((wanted) => {
    const { service, backup, hosts = [] } = wanted
    if (isScheduled(wanted)) return `${service}, because it runs on a schedule`
    const isOpened = !isRehearsal && !settings.isPublic && hosts.some(({ login }) => login === null)
    return [...(backup ? [`the backups of ${service}`] : []), ...(isOpened ? [`"login: none" of ${service}`] : [])]
  })
  if (request.isAgent && settings.seed !== undefined) leftOut.push('the seed data, because an agent deploys it')
  const problems = services.flatMap(({ service, hosts = [] }) =>
    hosts.flatMap(({ host }) => (isAllowedHost(host, settings) ? [] : `${service}: ${hostProblem(host, settings)}`)),
  )
  if (services.length === 0) problems.push('all its services run on a schedule, so a preview would have none')
  return {
    ...request,
    services,
    rights: {
      services: facts.services,
      project: request.project,
      expectedProjects: limitsOf(request.rights)?.expectedProjects ?? [],
    },
    preview: {
      project: settings.project,
      name,
      ...(isRehearsal && { isRehearsal, rehearsalId: request.preview?.rehearsalId }),
    },
    confinement: {
      sharedSecrets: secrets.filter((secret) => secret.startsWith(shared) && !facts.isForeignSecret(secret)),
      limits: { instances, memoryMb },
      ...(isRehearsal && { rehearsedHosts: request.services.flatMap(rehearsedHostsOf) }),
      warnings: [
        ...leftOut.map((text) => `Left out of the preview: ${text}`),
        ...lowered.map((text) => `The limits of previews lower ${text}`),
      ],
      refusals: problems.map((message) => ({ code: 'P2P_RPC_ACCESS_DENIED', message })),
    },
  }
}

function rehearsedHostsOf({ service, hosts = [] }: RequestedService): RehearsedHost[] {
  return hosts.map(({ host, sticky, stripPrefix }) => ({ host, service, sticky, stripPrefix }))
}

function renamed<Name extends string | null>(
  secrets: Readonly<Record<string, Name>>,
  rename: (secret: string) => string,
): Record<string, Name> {
  return Object.fromEntries(
    Object.entries(secrets).map(([variable, secret]) => [variable, (secret && rename(secret)) as Name]),
  )
}

/** Accepts only plain ASCII names, so that the gateways cannot read one as another name, or as a wildcard. */
function isAllowedHost(host: string, { hosts: patterns }: PreviewSettings): boolean {
  const name = host.toLowerCase().replace(/\/.*/s, '')
  return (
    /^[a-z0-9.-]+$/.test(name) &&
    patterns.some((pattern) => {
      const [start = '', end = ''] = pattern.split('*')
      return name.length > start.length + end.length && name.startsWith(start) && name.endsWith(end)
    })
  )
}

function hostProblem(host: string, { project, hosts }: PreviewSettings): string {
  const [pattern] = hosts
  return pattern === undefined
    ? `previews of ${project} may not have hosts: remove ${host}, or ask an admin to run p2p previews allow ${project} --hosts PATTERN`
    : `the host ${host} does not match ${hosts.join(' or ')}: give the preview a host such as "${pattern.replace('*', '{preview}')}"`
}
