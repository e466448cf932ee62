import type { ApiDeploymentStatus, ApiOperation, ApiProject } from '../../api/types.ts'
import { CliError, messageOf } from '../../base/errors.ts'
import { toCamelCase } from '../../base/json/field-names.ts'
import { isUntied, moveProgress, servicesToMove } from '../../deploy/contract/move-progress.ts'
import type { CliContext } from '../../client/context.ts'
import { type MoveFlags, moveService } from '../deploy/move-service.ts'
import { stopService } from '../deploy/change-service.ts'
import { actorName } from '../../base/text/actor-name.ts'
import type { OutputFormat } from '../../client/terminal/show.ts'
import { plain } from '../../client/terminal/style.ts'
import type { Session } from '../../client/session/connect.ts'
import { reportOperation } from '../../client/session/follow/follow-operation.ts'
import { INTERRUPTED } from '../../client/session/follow/follow-rollout.ts'
import { reportRollout } from '../../client/session/follow/report-rollout.ts'
import { watchUntil } from '../../client/session/follow/watch-until.ts'

/* Coordinators of 3.2 to 3.4 run only the deploy of a project. The CLI changes its services one by one for the other commands. */

type Flags = { detach?: boolean; output: OutputFormat }

/** Follows the project's latest deploy. @returns the exit code */
export function followDeploy(cli: CliContext, session: Session, started: ApiProject, flags: Flags): Promise<number> {
  const { name } = started
  const operationOf = ({ deploy }: ApiProject): ApiOperation => {
    const common = { id: 0, kind: 'deploy', scope: 'project', subject: name, by: '', at_ms: 0 } as const
    if (!deploy || deploy.number !== started.deploy?.number) {
      const message = `Superseded: ${actorName(deploy?.by ?? 'someone')} has changed ${name} in the meantime`
      return { ...common, state: 'failed', steps: [], message }
    }
    const left = deploy.steps.filter(({ state }) => state !== 'succeeded').map(({ service }) => service)
    const failure = `${deploy.reason ?? `Not deployed: ${left.join(', ')}`}. Fix the cause and deploy again to continue`
    const steps = deploy.steps.map((step) => ({ ...step, title: step.service, message: step.reason }))
    return { ...common, state: deploy.state, steps, ...(deploy.state === 'failed' && { message: failure }) }
  }
  const poll = async (signal: AbortSignal, isEnough: (operation: ApiOperation) => boolean): Promise<ApiOperation> => {
    const options = { params: { project: name }, signal, isEnough: (now: ApiProject) => isEnough(operationOf(now)) }
    return operationOf(await watchUntil(cli, session, 'GET /api/projects/{project}', options))
  }
  const watch = { poll, command: `p2p history ${plain(name)} --follow` }
  return reportOperation(cli, session, operationOf(started), flags, { watch })
}

export async function controlEach(
  cli: CliContext,
  session: Session,
  project: ApiProject,
  action: 'stop' | 'start' | 'restart',
  flags: Flags,
): Promise<number> {
  if (action === 'stop')
    return eachService(cli, project.services.toReversed(), (service) => stopService(cli, session, service, flags))
  const services = (await statusesOf(session, project))
    .filter(({ deployment, rollout }) =>
      action === 'start' ? deployment.is_stopped || rollout?.state === 'failed' : !deployment.job,
    )
    .map(({ deployment }) => deployment.service)
  return eachService(cli, services, async (service) => {
    const rollout = await (action === 'start'
      ? session.call('POST /api/deployments/{service}/start', { params: { service }, query: { run: 'false' } })
      : session.call('POST /api/deployments/{service}/restart', { params: { service } }))
    return reportRollout(cli, session, rollout, flags)
  })
}

/** Returns the services that the last deploy changed to their earlier generations, once all of them have been checked. */
export async function rollBackEach(
  cli: CliContext,
  session: Session,
  project: ApiProject,
  {
    revision,
    force,
    rollBack,
  }: {
    revision: number | undefined
    force: boolean | undefined
    rollBack: (service: string, generation: number) => Promise<number>
  },
): Promise<number> {
  const { name, deploy } = project
  if (deploy?.state === 'running')
    throw new CliError('P2P_DEPLOY_BUSY', `${name} is still being deployed. Wait for that to finish`)
  const statuses = await statusesOf(session, project)
  const earlier = new Map<string, number>()
  for (const { service, state, from } of deploy?.steps.toReversed() ?? []) {
    // A failed step has rolled back by itself, and a one-off job would run again.
    const { deployment } = statuses.find((status) => status.deployment.service === service) ?? {}
    if (state === 'succeeded' && deployment && deployment.job?.kind !== 'once' && from !== undefined)
      earlier.set(service, from)
  }
  if (revision !== undefined || earlier.size === 0) {
    const message = `The coordinator runs an earlier release, which can only undo the changes of the last deploy. Roll back one service with p2p rollback SERVICE, or run p2p upgrade first`
    throw new CliError('P2P_DEPLOY_NO_EARLIER', message)
  }
  for (const [service, generation] of earlier) {
    const query = { generation: String(generation), ...(force && { force: 'true' as const }) }
    const { refusals } = await session.call('GET /api/deployments/{service}/rollback', { params: { service }, query })
    if (refusals[0])
      throw new CliError(
        'P2P_DEPLOY_REFUSED',
        `Cannot roll back ${name}, so nothing was changed: ${service}: ${refusals[0].message}`,
      )
  }
  const pruned = deploy?.pruned?.length ? `, and does not bring back ${plain(deploy.pruned.join(', '))}` : ''
  cli.stderr.write(
    `warning: the coordinator runs an earlier release, so the rollback leaves the hosts as they are${pruned}\n`,
  )
  return eachService(cli, [...earlier.keys()], (service) => rollBack(service, earlier.get(service) as number))
}

/** Moves one group after another, and stops at the first that fails. */
export async function moveEach(
  cli: CliContext,
  session: Session,
  project: ApiProject,
  node: string,
  flags: MoveFlags,
): Promise<number> {
  const members = toCamelCase(await statusesOf(session, project))
  const moved = servicesToMove(members, { ...flags, to: node })
  for (const { deployment } of moved) {
    const status = await moveService(cli, session, { service: deployment.service, node }, flags)
    if (!status) return INTERRUPTED
    if (flags.detach || moveProgress(toCamelCase(status), node).state !== 'failed') continue
    cli.stderr.write('To move the rest, run the command again\n')
    return 1
  }
  for (const { deployment } of members.filter(isUntied))
    cli.stderr.write(`${plain(deployment.service)} stays where it is, because it is not tied to one node\n`)
  return 0
}

/** Waits for the services of a drained node to leave, and moves the groups with data. @returns undefined if interrupted */
export async function drainByHand(
  cli: CliContext,
  session: Session,
  node: string,
  keepsData = false,
): Promise<Pick<ApiOperation, 'state' | 'message'> | undefined> {
  const tried = new Set<string>()
  const isLeft = ({ instances }: ApiDeploymentStatus): boolean => instances.some(({ node_id: id }) => id === node)
  let lastPrinted = ''
  const isEnough = ({ deployments }: { deployments: ApiDeploymentStatus[] }): boolean => {
    const left = deployments.filter(isLeft)
    const text = left
      .map(
        ({ deployment, problems }) => `${deployment.service}${problems.length > 0 ? ` (${problems.join(' ')})` : ''}`,
      )
      .join(', ')
    if (text !== lastPrinted && left.length > 0) cli.stderr.write(`Still running: ${plain(text)}\n`)
    lastPrinted = text
    return left.every(({ stays }) => stays?.includes(node))
  }
  for (;;) {
    const interruption = cli.interruption()
    const { signal } = interruption
    const now = await watchUntil(cli, session, 'GET /api/deployments', { signal, isEnough })
      .catch((error: unknown) => (signal.aborted ? undefined : Promise.reject(error)))
      .finally(() => interruption.dispose())
    if (!now) return void cli.stderr.write('The drain continues in the background. Check progress: p2p services\n')
    const next = now.deployments.find(
      ({ deployment, data }) =>
        data?.problem?.node_id === node && data.problem.move_to && !tried.has(deployment.service),
    )
    const left = now.deployments.filter(isLeft).map(({ deployment }) => deployment.service)
    const message = `Not empty: ${left.join(', ')} ${left.length === 1 ? 'remains' : 'remain'} on ${node}`
    if (!next || keepsData) return { state: left.length > 0 ? 'failed' : 'succeeded', message }
    const { service } = next.deployment
    const to = next.data?.problem?.move_to as string
    for (const member of next.group ?? [service]) tried.add(member)
    cli.stderr.write(`Moving ${plain((next.group ?? [service]).join(', '))} to ${plain(to)}, with the data\n`)
    const moved = await moveService(cli, session, { service, node: to }, {}).catch((error: unknown) => {
      cli.stderr.write(`${plain(messageOf(error))}\n`)
      return next
    })
    if (!moved) return undefined
  }
}

async function statusesOf(session: Session, { services }: ApiProject): Promise<ApiDeploymentStatus[]> {
  const { deployments } = await session.call('GET /api/deployments')
  return services.flatMap((service) => deployments.filter(({ deployment }) => deployment.service === service))
}

/** A failed rollout does not stop the rest, which would otherwise stay down. A refusal or an interruption does. @returns the first failing exit code */
async function eachService(
  cli: CliContext,
  services: readonly string[],
  change: (service: string) => Promise<number>,
): Promise<number> {
  let result = 0
  const left = new Set(services)
  try {
    for (const service of services) {
      left.delete(service)
      const exitCode = await change(service)
      if (exitCode === INTERRUPTED) return exitCode
      result ||= exitCode
    }
    return result
  } finally {
    if (left.size > 0) cli.stderr.write(`Not changed: ${plain([...left].join(', '))}\n`)
  }
}
