/* Deploys a project to the node of `p2p dev`. Unlike a deploy to a cluster, it starts whatever can start, and reports the rest. */
import { basename } from 'node:path'
import type { ApiOperation, ApiProjectRequest } from '../../api/types.ts'
import { CliError, codeOf, messageOf, P2PError } from '../../base/errors.ts'
import { parseUse } from '../../base/services/uses.ts'
import type { CliContext, Output } from '../../client/context.ts'
import type { Session } from '../../client/session/connect.ts'
import { PREPARATION_MS_MAX } from '../../client/session/deployment-path.ts'
import { watchUntil } from '../../client/session/follow/watch-until.ts'
import { locatedRefusal } from '../../deploy/contract/text/located-refusal.ts'
import { LOCALHOST } from '../../project-file/develop/local-hosts.ts'
import type { LocalMember, LocalPlan } from '../../project-file/develop/local-plan.ts'
import type { WantedService } from '../../project-file/project/project.ts'
import { createUploads, withSharedLists } from '../../project-file/project/uploads.ts'
import { SpecError } from '../../project-file/service/spec-keys.ts'
import type { ServiceHost } from '../../runtime/index.ts'
import { removeProject } from './delete-data.ts'
import { DEVELOPMENT_NODE } from './development-name.ts'
import { engineProblem, withAdvice, withProfile } from './local-advice.ts'

const BUSY_RETRY_MS = 500
const SERVER_START_MS_MAX = 30_000
const SERVER_POLL_MS = 50
const SILENT: Output = { write: () => true }

export interface LocalDeployNeeds {
  cli: CliContext
  session: Session
  services: ServiceHost
  /** The services that serve HTTP although their manifests do not say so. */
  webServices: ReadonlySet<string>
  /** Shows the progress of pulling and building images. Absent without a container engine. */
  imageOutput: Output | undefined
  note: (text: string) => void
  /** Is called when the services have been packed, and their manifests are known. */
  onPrepared: (services: readonly WantedService[]) => void
  /** Is called as soon as it is known that a service will not run. */
  onProblem: (service: string, reason: string) => void
  signal: AbortSignal
}

export interface LocalDeploy {
  /** The services that were sent to the node. */
  services: WantedService[]
  /** The services that were left out, or failed. */
  failed: Set<string>
  hasChanged: boolean
}

/** @throws {P2PError} if the project as a whole is refused; the abort reason */
export async function deployLocally(needs: LocalDeployNeeds, plan: LocalPlan): Promise<LocalDeploy> {
  const failed = new Set<string>()
  const fail = (service: string, reason: string): void => {
    if (!failed.has(service)) needs.onProblem(service, reason)
    failed.add(service)
  }

  const prepared = await prepareServices(needs, plan, fail)
  needs.onPrepared(prepared)
  addHosts(plan.members, prepared, needs.webServices)

  const { projects } = await needs.session.call('GET /api/projects', { signal: needs.signal })
  // The project has had another name, or no file. Its services would run twice. Their data stays.
  for (const { name } of projects) if (name !== plan.name) await removeProject(needs.session, name, needs.signal)

  const deployed = projects.find(({ name }) => name === plan.name)?.services ?? []
  const body = await acceptedRequest(needs, plan, prepared, { deployed, failed, fail })
  if (!body) return { services: [], failed, hasChanged: false }
  if (plan.tasks !== undefined && body.tasks === undefined)
    needs.note(`Tasks are stored on the node's disk until ${plan.tasks} runs`)

  const servers = plan.members.flatMap(({ keys, member: { name } }) =>
    (keys.database ?? keys.bucket) !== undefined && deployed.includes(name) && !failed.has(name) ? name : [],
  )
  await untilStarted(needs, servers)

  const operation = await startDeploy(needs, plan.name, body)
  if (operation) await followSteps(needs, operation, fail)
  for (const server of servers) {
    const instance = needs.services.stateOf(server)?.instances.find(({ state }) => state !== 'running')
    if (instance?.reason !== undefined) fail(server, withProfile(instance.reason))
  }
  return { services: body.services, failed, hasChanged: operation !== undefined }
}

type Fail = (service: string, reason: string) => void

async function prepareServices(needs: LocalDeployNeeds, plan: LocalPlan, fail: Fail): Promise<WantedService[]> {
  const { cli, session, imageOutput = SILENT, signal } = needs
  const uploadsFor = createUploads(withSharedLists(session, plan.name), plan.name)

  const services: WantedService[] = []
  for (const local of plan.members) {
    const { member, source } = local
    const ofMachine = source ? source.problem : needs.imageOutput ? undefined : engineProblem(local, cli)
    const problem = ofMachine ?? local.refusal
    if (problem !== undefined) {
      fail(member.name, problem)
      continue
    }

    const stderr = { value: source ? SILENT : imageOutput }
    const interruption = { value: () => ({ signal, dispose() {} }) }
    const uploads = { ...uploadsFor(Object.create(cli, { stderr, interruption })), note: () => {} }
    try {
      const wanted = await member.prepare(uploads)
      if (wanted?.hosts?.some(({ login }) => login))
        needs.note(`${local.key} needs no sign-in here, despite its "login"`)
      // Nobody can sign in to a host without a trusted certificate.
      const hosts = wanted?.hosts?.map((host) => ({ ...host, login: null }))
      if (wanted) services.push({ ...wanted, backup: false, hosts })
    } catch (error) {
      if (!(error instanceof P2PError)) throw error
      const place = member.placeOf?.(error instanceof SpecError ? error.key : undefined)
      fail(member.name, `${place}: ${withAdvice(local, messageOf(error), cli)}`)
    }
    signal.throwIfAborted()
  }
  return services
}

/** Gives an address to each web app that has no `hosts` yet. */
function addHosts(
  members: readonly LocalMember[],
  services: readonly WantedService[],
  webServices: ReadonlySet<string>,
): void {
  for (const { key, keys, member, manifest } of members) {
    const wanted = services.find(({ service }) => service === member.name)
    const isSite =
      (manifest?.web !== undefined || webServices.has(member.name)) &&
      !wanted?.request.job &&
      (keys.ports === undefined || keys.web !== undefined)
    if (!wanted || !isSite || wanted.hosts?.length) continue

    const taken = services.flatMap(({ hosts = [] }) => hosts.map(({ host }) => host))
    const host = [LOCALHOST, `${key.toLowerCase()}.${LOCALHOST}`].find(
      (each) => !taken.some((other) => other.split('/')[0] === each),
    )
    if (host !== undefined) wanted.hosts = [{ host, login: null }]
  }
}

/** Drops services until the coordinator accepts the rest. @returns undefined if none is left */
async function acceptedRequest(
  { session, signal }: LocalDeployNeeds,
  plan: LocalPlan,
  prepared: readonly WantedService[],
  { deployed, failed, fail }: { deployed: readonly string[]; failed: ReadonlySet<string>; fail: Fail },
): Promise<ApiProjectRequest | undefined> {
  for (;;) {
    failDependants(prepared, failed, fail)
    const services = prepared.filter(({ service }) => !failed.has(service))
    if (services.length === 0) return undefined

    const body: ApiProjectRequest = {
      services,
      is_complete: true,
      tasks: plan.tasks !== undefined && failed.has(plan.tasks) ? undefined : plan.tasks,
      // A service that is only left out keeps its previous version.
      prune: !deployed.some((service) => failed.has(service)),
      force: true,
      skips_check: true,
      file: plan.file && basename(plan.file),
    }
    const request = { params: { project: plan.name }, body, timeoutMs: PREPARATION_MS_MAX, signal }
    const planned = await session.call('POST /api/projects/{project}/plan', request)

    const refused = planned.services.filter(({ refusals }) => refusals.length > 0)
    for (const { service, refusals } of refused) {
      const { member } = plan.members.find((each) => each.member.name === service) ?? {}
      const located = refusals.map((each) => locatedRefusal(each, (key) => member?.placeOf?.(key) ?? service))
      fail(service, located.map(({ message }) => withProfile(message)).join('\n'))
    }
    if (refused.length > 0) continue

    if (planned.refusals.length === 0) return body
    throw new CliError('P2P_DEPLOY_REFUSED', planned.refusals.map(({ message }) => withProfile(message)).join('\n'))
  }
}

function failDependants(services: readonly WantedService[], failed: ReadonlySet<string>, fail: Fail): void {
  // The iteration also visits the services that it adds.
  for (const missing of failed) {
    for (const { service, request } of services) {
      const used = Object.values(request.uses ?? {}).flatMap((target) => (target ? parseUse(target).service : []))
      const awaited = (request.depends_on ?? []).map((each) => each.service)
      if ([...used, ...awaited].includes(missing)) fail(service, `it needs ${missing}`)
    }
  }
}

/** Unchanged databases start with the node. No rollout waits for them, although a release command needs them. */
async function untilStarted({ cli, services, signal }: LocalDeployNeeds, names: readonly string[]): Promise<void> {
  const isStarting = (name: string): boolean => {
    const { isStopped = false, instances = [] } = services.stateOf(name) ?? {}
    return !isStopped && instances.every(({ state }) => state === 'starting')
  }

  const endsMs = cli.wallMs() + SERVER_START_MS_MAX
  while (names.some(isStarting) && cli.wallMs() < endsMs) await cli.pause(SERVER_POLL_MS, signal)
}

/** Waits for any other change, such as that of a secret. @returns undefined if nothing has to change */
async function startDeploy(
  { cli, session, signal }: LocalDeployNeeds,
  project: string,
  body: ApiProjectRequest,
): Promise<ApiOperation | undefined> {
  for (;;) {
    try {
      const request = { params: { project }, body, timeoutMs: PREPARATION_MS_MAX, signal }
      return (await session.call('PUT /api/projects/{project}', request)).operation
    } catch (error) {
      if (codeOf(error) !== 'P2P_DEPLOY_BUSY') throw error
      await cli.pause(BUSY_RETRY_MS, signal)
    }
  }
}

async function followSteps(
  { cli, session, signal, note }: LocalDeployNeeds,
  started: ApiOperation,
  fail: Fail,
): Promise<void> {
  const isEnough = ({ steps, state }: ApiOperation): boolean => {
    for (const step of steps) {
      if (step.is_undo || (step.state !== 'failed' && step.state !== 'skipped')) continue
      const reason = (step.message ?? step.rollout?.reason ?? step.state).replace(`${DEVELOPMENT_NODE}: `, '')
      if (step.service !== undefined) fail(step.service, withProfile(reason))
      else if (step.state === 'failed') note(`${step.title}: ${reason}`)
    }
    return state !== 'running'
  }
  if (isEnough(started)) return

  await watchUntil(cli, session, 'GET /api/operations/{id}', { params: { id: String(started.id) }, signal, isEnough })
}
