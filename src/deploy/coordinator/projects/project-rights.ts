import type { DeployPlan, DeployRequest } from '../../contract/deployment.ts'
import type { ProjectRequest, RequestedService } from '../../contract/project.ts'
import { deploymentOf } from '../../plan/index.ts'
import { sharedDirectoryOf } from '../../plan/volume-directories.ts'
import type { SecretStore } from '../../secrets/secret-store.ts'
import type { DesiredState } from '../desired-state.ts'
import type { ProjectRecord } from './project-store.ts'
import { ENVIRONMENTS, limitsOf, mayPrune } from '../../contract/rights.ts'

type Refusals = DeployPlan['refusals']

interface RightsContext {
  request: ProjectRequest
  record: ProjectRecord
  /** The names of all projects, including removed ones. */
  projects: readonly string[]
  state: Pick<DesiredState, 'plan' | 'plans' | 'dataLeftOn' | 'formerProjectOf' | 'lastGeneration'>
  secrets: Pick<SecretStore, 'version' | 'clusterUseOf'>
}

/** Returns the rights under which a service of the project is deployed; see `limitRefusals`. */
export function rightsFor(
  { rights, services, rollback, preview, confinement }: ProjectRequest,
  { secretValues = [] }: RequestedService,
): Pick<DeployRequest, 'rights' | 'preview'> {
  if (typeof rights !== 'object') return { rights }
  const { expectedProjects: _expected, ...limits } = rights
  if (limits.project === undefined) return { rights: limits }
  const names = services.map(({ service }) => service)
  const stored = rollback?.ownSecrets ?? secretValues.map(({ name }) => name)
  return {
    rights: {
      ...limits,
      services: [...new Set([...limits.services, ...names])],
      secrets: [...stored, ...(confinement?.sharedSecrets ?? [])],
    },
    ...(preview && { preview: { project: preview.project, services: names.toSorted(), limits: confinement?.limits } }),
  }
}

/** Returns why the caller may not deploy this service's name or store its secrets. */
export function serviceDenials(wanted: RequestedService, context: RightsContext): Refusals {
  const denial = context.request.preview ? previewNameDenial : nameDenial
  const messages = [denial(wanted.service, context), ...secretDenials(wanted, context)]
  return messages.flatMap((message) => (message === undefined ? [] : { code: 'P2P_RPC_ACCESS_DENIED', message }))
}

export function pruneDenials({ prune, rights }: ProjectRequest, unlisted: readonly string[]): Refusals {
  if (!prune || unlisted.length === 0 || mayPrune(rights)) return []
  const message = `only an admin or a token of the project may remove ${unlisted.join(', ')}: deploy without --prune`
  return [{ code: 'P2P_RPC_ACCESS_DENIED', message }]
}

function nameDenial(service: string, { request, record, projects, state }: RightsContext): string | undefined {
  const { project } = request
  const limits = limitsOf(request.rights)
  if (!limits || limits.services.includes(service)) return undefined
  if (limits.project === undefined)
    return `a token that is limited to ${limits.services.join(', ')} cannot deploy ${service}`
  const who = `${limits.isMember ? 'a member of' : 'a token for'} the project ${project}`
  const fix = `ask an ${limits.isMember ? 'admin' : 'operator'} to deploy the project once`
  if (state.plan(service)) return `${who} cannot take over the service ${service}: ${fix}`
  const reservedFor = (others: readonly string[]): string | undefined => {
    const nearer = others.find((other) => isReservedFor(other, service, project))
    return (
      nearer &&
      `${who} cannot add ${service}, because that name is reserved for the project ${nearer}: choose another name, or ${fix}`
    )
  }
  const taken = reservedFor([...projects, ...(limits.expectedProjects ?? [])])
  if (taken) return taken
  // Another owner may have used the name since the project had it.
  const wasOwn = state.lastGeneration(service) === 0 || state.formerProjectOf(service) === project
  if (wasOwn && record.knownServices.includes(service)) return undefined
  const reserved = reservedFor(ENVIRONMENTS.map((environment) => `${project}-${environment}`))
  if (reserved) return reserved
  if (!service.startsWith(`${project}-`))
    return `${who} can only add services whose names start with ${project}-: ${fix}`
  if (state.dataLeftOn(service).length > 0)
    return `${who} cannot use the data that an earlier ${service} has left: ${fix}`
  return undefined
}

/** Whether a name that a project wants is one of a longer-named project. The services and volumes of shop-staging also start with shop-. */
function isReservedFor(other: string, service: string, project: string): boolean {
  if (!other.startsWith(`${project}-`)) return false
  return `${service}-`.startsWith(`${other}-`) || service === sharedDirectoryOf(other)
}

/** A preview's removal deletes the data of its services, so it must never get a name that anything else has, or has had. */
function previewNameDenial(service: string, { request, projects, state }: RightsContext): string | undefined {
  const { project } = request
  const { services = [], expectedProjects = [] } = limitsOf(request.rights) ?? {}
  if (services.includes(service)) return undefined
  if (!service.startsWith(`${project}-`))
    return `the names of this preview's services must start with ${project}-: remove "name" for previews`
  // The record of a preview goes with its data, whereas that of another project stays.
  const former = state.formerProjectOf(service)
  const isFree =
    former === project ||
    state.lastGeneration(service) === 0 ||
    (former !== undefined && !projects.includes(former) && state.dataLeftOn(service).length === 0)
  const isReserved = [...projects, ...expectedProjects].some((other) => isReservedFor(other, service, project))
  return isFree && !isReserved && !state.plan(service)
    ? undefined
    : `the name ${service} belongs to another project or service: give the preview another name`
}

function secretDenials({ service, secretValues = [] }: RequestedService, context: RightsContext): string[] {
  const { request, record, state, secrets } = context
  return secretValues.flatMap(({ name }) => {
    if (!name.startsWith(`${service}/`)) return `the name of the secret ${name} must start with ${service}/`
    const clusterUse = secrets.clusterUseOf(name)
    if (clusterUse !== undefined)
      return `the secret ${name} holds ${clusterUse}, so a deploy cannot set it: choose another name`
    const users = state.plans().filter((plan) => Object.values(deploymentOf(plan).secrets).includes(name))
    const other = users.find((plan) => plan.service !== service)
    if (other && request.rights !== 'admin')
      return `only an admin may set the secret ${name}, because ${other.service} uses it`
    // An unused secret may have been stored for the cluster's later use.
    const isForeign = users.length === 0 && secrets.version(name) !== undefined && !record.secrets.includes(name)
    return isForeign && request.rights !== 'admin'
      ? `only an admin may replace the secret ${name}, which no service uses`
      : []
  })
}
