import type { ApiDeployPlan, ApiDeployRequest, ApiProjectPlan, ApiProjectRequest } from '../../api/types.ts'
import type { CliContext } from '../../client/context.ts'
import { changesAnything } from '../../deploy/contract/text/plan-text.ts'
import { plain } from '../../client/terminal/style.ts'
import type { Session } from '../../client/session/connect.ts'
import { type ApplyFlags, applyDeploy, checkHosts, setHosts } from '../deploy/apply-deploy.ts'
import type { WantedService } from '../../project-file/project/project.ts'
import { requestPlan } from '../deploy/request-plan.ts'
import { deployedServices } from '../../project-file/compose/deployed-services.ts'

/**
 * Plans a Compose project on a coordinator before 3.2, which knows only single services. A `node` label, which this adds to each request, keeps
 * them together. A later release recognises their volumes by it.
 */
export async function planOneByOne(
  session: Session,
  project: string,
  body: ApiProjectRequest,
): Promise<ApiProjectPlan> {
  const deployed = (await deployedServices(session, project)).map(({ deployment }) => deployment)
  let node = body.services[0]?.request.placement?.labels?.['node'] ?? deployed[0]?.placement.labels['node']
  const services: ApiDeployPlan[] = []
  for (const wanted of body.services) {
    const { service, request } = wanted
    await checkHosts(session, service, { ...hostFlagsOf(wanted), output: 'table' })
    if (node === undefined) {
      const { nodes } = await requestPlan(session, service, { ...requestOf(body, wanted), count: 1 })
      node = nodes.find(({ to }) => to > 0)?.node_id
    }
    if (node !== undefined) request.placement = { labels: { ...request.placement?.labels, node } }
    services.push(await planService(session, body, wanted))
  }
  const left = deployed.flatMap(({ service }) => (services.some((each) => each.service === service) ? [] : service))
  const warning = `No longer in the file, but still deployed: ${left.join(', ')}. To remove one, use p2p remove`
  return { project, services, unlisted: [], warnings: left.length > 0 ? [warning] : [], refusals: [] }
}

/** Plans one service as if its secrets were set and the services before it were deployed. */
async function planService(session: Session, body: ApiProjectRequest, wanted: WantedService): Promise<ApiDeployPlan> {
  const plan = await requestPlan(session, wanted.service, requestOf(body, wanted))
  for (const { name, value } of wanted.secret_values ?? []) {
    const found = await session.call('PUT /api/secrets/{name}', { params: { name }, body: { value, mode: 'compare' } })
    const from = found.version > 0 && { from: `version ${found.version}` }
    if (!found.is_unchanged) plan.changes.push({ path: `secret ${name}`, to: 'new value', ...from })
  }
  plan.refusals = plan.refusals.filter(
    ({ code }) => code !== 'DEPENDENCY_UNKNOWN' && code !== 'P2P_DEPLOY_SECRET_UNKNOWN',
  )
  const node = wanted.request.placement?.labels?.['node']
  const stray = plan.nodes.find(({ node_id: id, to }) => to > 0 && id !== node)?.node_id
  if (stray !== undefined) {
    const message = `its data is on ${stray}, but the project would run on ${node}: use --label node=${stray}`
    plan.refusals.push({ code: 'P2P_DEPLOY_REFUSED', message })
  }
  return plan
}

/** Carries out a plan of {@link planOneByOne}, and stops at the first failure. @returns the exit code */
export async function deployOneByOne(
  cli: CliContext,
  session: Session,
  body: ApiProjectRequest,
  { services: plans }: ApiProjectPlan,
  flags: ApplyFlags,
): Promise<number> {
  for (const [index, wanted] of body.services.entries()) {
    const plan = plans[index] as ApiDeployPlan
    // The deploy picks up the new values, so the old image never runs with them.
    for (const { name, value } of wanted.secret_values ?? []) {
      if (plan.changes.some(({ path }) => path === `secret ${name}`))
        await session.call('PUT /api/secrets/{name}', { params: { name }, body: { value, mode: 'store' } })
    }
    const own = { ...flags, ...hostFlagsOf(wanted) }
    const exitCode = await (changesAnything(plan)
      ? applyDeploy(cli, session, wanted.service, requestOf(body, wanted), own)
      : setHosts(cli, session, wanted.service, own))
    if (exitCode === 0) continue
    const rest = plans.slice(index + 1).flatMap((each) => (changesAnything(each) ? each.service : []))
    if (rest.length > 0) cli.stderr.write(`Not deployed: ${plain(rest.join(', '))}. Deploy again to continue\n`)
    return exitCode
  }
  return 0
}

function requestOf({ force, reason }: ApiProjectRequest, { request }: WantedService): ApiDeployRequest {
  const { volumes: _volumes, ...known } = request
  return { ...known, force, reason }
}

function hostFlagsOf({ hosts = [] }: WantedService): Pick<ApplyFlags, 'host' | 'login'> {
  const login = hosts[0]?.login
  return { host: hosts.map(({ host }) => host), ...(login !== undefined && { login: login ?? 'none' }) }
}
