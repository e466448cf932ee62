import { dirname, resolve } from 'node:path'
import type { DeployPlan, DeployRequest } from '../../../api/types.ts'
import { CliError } from '../../../base/errors.ts'
import { packContainer } from '../../../deploy/index.ts'
import type { CliContext } from '../../context.ts'
import type { FlagsOf, withConnection } from '../../options.ts'
import { changesAnything, planText } from '../../output/plan-text.ts'
import { plain, styler } from '../../output/style.ts'
import { connect, type Session } from '../../session/connect.ts'
import { INTERRUPTED } from '../../session/follow/follow-rollout.ts'
import { type ApplyFlags, applyDeploy, checkHosts, setHosts } from '../apply-deploy.ts'
import { askGrants } from '../ask-grants.ts'
import type { PackFlags } from '../check-options.ts'
import { grantedOf } from '../deploy-flags.ts'
import { imageProvider, packThenUpload } from '../pack-and-upload.ts'
import { requestPlan } from '../request-plan.ts'
import { readComposeFile, refusal } from './compose-file.ts'
import { type ProjectService, projectServices } from './compose-services.ts'
import { asMountError, CREDENTIAL_FIX } from './mount-advice.ts'

type Flags = PackFlags & FlagsOf<typeof withConnection>

/** The flags that make sense for a whole project. The others describe a single service. */
const PROJECT_FLAGS =
  'name label grant pull platform host login force reason deadline healthyFor detach output url profile'.split(' ')
/** A database may initialise its volume at the first start, and Compose itself would wait indefinitely. */
const DEADLINE_MS_MIN = 120_000

interface Step {
  service: ProjectService
  body: DeployRequest
  plan: DeployPlan
  /** New values by the secrets' names in the cluster. */
  secrets: [name: string, value: string][]
}

/** `p2p plan FILE`. @returns undefined if the user interrupted it */
export async function planCompose(
  cli: CliContext,
  file: string,
  requested: DeployRequest,
  flags: Flags,
): Promise<DeployPlan[] | undefined> {
  const project = await readProject(cli, file, flags)
  const steps = await prepare(cli, await connect(cli, flags), project, requested, flags)
  return steps?.map(({ plan }) => plan)
}

/** `p2p deploy FILE`: builds and checks every service, and only then deploys them one by one. @returns the exit code */
export async function deployCompose(
  cli: CliContext,
  file: string,
  requested: DeployRequest,
  flags: Flags & ApplyFlags,
): Promise<number> {
  const project = await readProject(cli, file, flags)
  const hosts = hostsOf(project.services, flags.host ?? [])
  const session = await connect(cli, flags)
  for (const { key, name } of project.services)
    await checkHosts(session, name, { ...flags, host: hosts.get(key) ?? [] })
  const steps = await prepare(cli, session, project, requested, flags, true)
  if (!steps) return INTERRUPTED
  for (const { plan } of steps) cli.stderr.write(planText(plan, styler(cli.stderr, cli.environment)))
  if (steps.some(({ plan }) => plan.refusals.length > 0)) {
    cli.stderr.write('Nothing was changed\n')
    return 1
  }
  for (const [index, { service, body, plan, secrets }] of steps.entries()) {
    const own = { ...flags, host: hosts.get(service.key) ?? [] }
    // The deploy picks up the new values, so the old image never runs with them.
    for (const [name, value] of secrets) {
      await session.call('PUT /api/secrets/{name}', { params: { name }, body: { value, mode: 'store' } })
    }
    const exitCode = await (changesAnything(plan)
      ? applyDeploy(cli, session, service.name, body, own)
      : setHosts(cli, session, service.name, own))
    if (exitCode === 0) continue
    const rest = steps.slice(index + 1).filter((step) => changesAnything(step.plan))
    if (rest.length > 0)
      cli.stderr.write(
        `Not deployed: ${rest.map((step) => step.service.name).join(', ')}. Deploy the file again to continue\n`,
      )
    return exitCode
  }
  return 0
}

type Project = Awaited<ReturnType<typeof readProject>>

async function readProject(cli: CliContext, file: string, flags: Flags) {
  const [flag] =
    Object.entries(flags).find(([name, value]) => !PROJECT_FLAGS.includes(name) && !(name === 'job' && value)) ?? []
  if (flag !== undefined) {
    const written = flag === 'job' ? 'no-job' : flag.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)
    throw new CliError(
      'P2P_CLI_USAGE',
      `--${written} cannot be used with a Compose file. Configure each service in the file`,
    )
  }
  const found = await readComposeFile(cli, file)
  const project = { ...found, name: flags.name ?? found.name }
  const folder = dirname(resolve(cli.workingDirectory, file))
  const { services, notes } = projectServices(file, { project, folder, environment: cli.environment })
  for (const note of notes) cli.stderr.write(`${plain(note)}\n`)
  const other = services.find(
    ({ platform = flags.platform }) => flags.platform !== undefined && platform !== flags.platform,
  )
  if (other) throw refusal(file, [`services.${other.key}.platform: it contradicts --platform; remove one of them`])
  return { name: project.name, folder, services }
}

/** Parses `--host SERVICE=NAME`. @returns the hosts by Compose service */
function hostsOf(services: readonly ProjectService[], provided: readonly string[]): Map<string, string[]> {
  const routable = services.filter(({ manifest, request }) => manifest.web && !request.job).map(({ key }) => key)
  const hosts = new Map<string, string[]>()
  for (const text of provided) {
    const [, key = routable.length === 1 ? routable[0] : undefined, host = ''] =
      /^(?:([\w.-]+)=)?(.*)$/s.exec(text) ?? []
    if (key === undefined || !routable.includes(key)) {
      const message = `Invalid --host "${text}": expected SERVICE=NAME for a service with "ports" or "expose" (${routable.join(', ') || 'the file has none'})`
      throw new CliError('P2P_CLI_USAGE', message)
    }
    hosts.set(key, [...(hosts.get(key) ?? []), host])
  }
  return hosts
}

/** Uploads and plans every service. Nothing that runs is changed. @returns undefined if the user interrupted it */
async function prepare(
  cli: CliContext,
  session: Session,
  project: Project,
  requested: DeployRequest,
  flags: Flags,
  mayPrompt = false,
): Promise<Step[] | undefined> {
  const deployed = await deployedServices(session, project.name)
  const left = deployed
    .map(({ service }) => service)
    .filter((service) => !project.services.some(({ name }) => name === service))
  if (left.length > 0)
    cli.stderr.write(`No longer in the file, but still deployed: ${left.join(', ')}. To remove one, use p2p remove\n`)
  const { engine: _engine, ...existing } = deployed[0]?.placement.labels ?? {}
  const labels: Record<string, string> = {
    ...(existing['node'] && { node: existing['node'] }),
    ...(requested.placement?.labels ?? existing),
  }
  const steps: Step[] = []
  for (const service of project.services) {
    const label = Object.entries(labels).map((pair) => pair.join('='))
    const platform = service.platform ?? flags.platform
    const bundle = await packThenUpload(cli, session, (file, signal) => {
      const own = { ...flags, label, ...(platform && { platform }) }
      const imageOf = imageProvider({ cli, session, flags: own, temporary: dirname(file), signal })
      const options = { imageOf, texts: service.texts, credentialFix: CREDENTIAL_FIX, signal }
      return packContainer(project.folder, service.manifest, file, options).catch((error: unknown) => {
        throw asMountError(service.key, error)
      })
    })
    if (!bundle) return undefined
    const current = deployed.find((deployment) => deployment.service === service.name)
    const secrets = Object.fromEntries(Object.keys(service.secrets).map((name) => [name, `${service.name}/${name}`]))
    const deadlineMs = current?.deadline_ms ?? Math.max(DEADLINE_MS_MIN, bundle.manifest.startTimeoutMs ?? 0)
    const body: DeployRequest = {
      deadline_ms: deadlineMs,
      ...requested,
      ...service.request,
      artifact: bundle.digest,
      secrets,
    }
    // A service that is new in the file gets the network access that the project already has.
    if (!current && deployed.some(({ granted }) => granted.net)) body.granted ??= grantedOf(['net'])
    if (labels['node'] === undefined) {
      const { nodes } = await requestPlan(session, service.name, { ...body, count: 1, placement: { labels } })
      const node = nodes.find(({ to }) => to > 0)?.node_id
      if (node !== undefined) labels['node'] = node
    }
    body.placement = { labels: { ...labels } }
    let step = await planStep(session, service, body)
    const grant = mayPrompt ? await askGrants(cli, service.name, step.plan) : undefined
    if (grant) step = await planStep(session, service, { ...body, granted: grantedOf(grant) })
    steps.push(step)
  }
  return steps
}

/** Returns the deployments whose containers are in the project's network. */
async function deployedServices(session: Session, project: string) {
  const { artifacts } = await session.call('GET /api/artifacts')
  const { deployments } = await session.call('GET /api/deployments')
  const own = artifacts.filter(({ container }) => container?.network === project).map(({ digest }) => digest)
  return deployments.map(({ deployment }) => deployment).filter(({ artifact }) => own.includes(artifact))
}

/** Plans one service as if its secrets were set and the services before it were deployed. */
async function planStep(session: Session, service: ProjectService, body: DeployRequest): Promise<Step> {
  const plan = await requestPlan(session, service.name, body)
  const secrets: Step['secrets'] = []
  for (const [own, value] of Object.entries(service.secrets)) {
    const name = `${service.name}/${own}`
    const found = await session.call('PUT /api/secrets/{name}', { params: { name }, body: { value, mode: 'compare' } })
    if (found.is_unchanged) continue
    secrets.push([name, value])
    plan.changes.push({
      path: `secret ${name}`,
      to: 'new value',
      ...(found.version > 0 && { from: `version ${found.version}` }),
    })
  }
  const hasNewSecret = secrets.length > 0
  plan.refusals = plan.refusals.filter(
    ({ code }) => code !== 'DEPENDENCY_UNKNOWN' && !(hasNewSecret && code === 'P2P_DEPLOY_SECRET_UNKNOWN'),
  )
  const node = body.placement?.labels?.['node']
  const stray = plan.nodes.find(({ node_id: id, to }) => to > 0 && id !== node)
  if (stray) {
    const message = `its data is on ${stray.node_id}, but the project would run on ${node}: use --label node=${stray.node_id}`
    plan.refusals.push({ code: 'P2P_DEPLOY_REFUSED', message })
  }
  return { service, body, plan, secrets }
}
