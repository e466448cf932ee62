import type { ApiDeployRequest, ApiOperation, ApiRollout } from '../../api/types.ts'
import { CliError } from '../../base/errors.ts'
import type { CliContext } from '../../client/context.ts'
import type { FlagsOf, withChange } from '../../client/options.ts'
import { plain } from '../../client/terminal/style.ts'
import { reportNewBackups } from '../../client/session/backup-directories.ts'
import type { Session } from '../../client/session/connect.ts'
import { PREPARATION_MS_MAX } from '../../client/session/deployment-path.ts'
import { followOperation } from '../../client/session/follow/follow-operation.ts'
import { INTERRUPTED } from '../../client/session/follow/follow-rollout.ts'
import { followJobRun } from '../../client/session/follow/report-job-run.ts'
import { reportRollout } from '../../client/session/follow/report-rollout.ts'
import { hostAdvice } from '../../client/session/host-advice.ts'
import { loginBody } from '../../project-file/service/host-login.ts'

type Login = Parameters<typeof loginBody>[0]
export type ApplyFlags = FlagsOf<typeof withChange> & { host?: string[]; login?: Login; manifestLogin?: Login }

/** Sends a deploy request, has its hosts routed, and follows its rollout. @returns the exit code */
export async function applyDeploy(
  cli: CliContext,
  session: Session,
  service: string,
  body: ApiDeployRequest,
  flags: ApplyFlags,
): Promise<number> {
  const rollout = await session.call('PUT /api/deployments/{service}', {
    params: { service },
    timeoutMs: PREPARATION_MS_MAX,
    body,
  })
  // A job has no instances to wait for, so its rollout succeeds as soon as it is created.
  const isJob = rollout.state === 'succeeded'
  const routing = isJob ? undefined : await routeHosts(session, service, flags, flags.detach ? undefined : rollout)
  const exitCode = await reportRollout(cli, session, rollout, flags)
  if (isJob) return exitCode || reportOnce(cli, session, service, flags)
  if (exitCode === 0 && rollout.from_version === undefined && !flags.detach)
    await reportNewBackups(cli, session, service)
  if (exitCode === INTERRUPTED && routing) return exitCode
  const hostsCode = await reportHosts(cli, session, service, routing, exitCode === 0 ? undefined : rollout)
  if (exitCode !== 0 || hostsCode !== 0 || flags.detach) return exitCode || hostsCode
  return reportLastCheck(cli, session, rollout)
}

/** Waits for the step after a rollout, in which the coordinator checks the project's other pages. @returns the exit code */
export async function reportLastCheck(
  cli: CliContext,
  session: Session,
  { service, generation }: ApiRollout,
): Promise<number> {
  const { operations } = await session.call('GET /api/operations')
  const started = operations.find(
    (each) => each.kind === 'deploy' && each.service === service && each.steps[0]?.rollout?.generation === generation,
  )
  if (!started || started.steps.length === 1) return 0

  const ended = await followOperation(cli, session, started, { isQuiet: true })
  if (!ended) return INTERRUPTED
  if (ended.state === 'succeeded') return 0
  cli.stderr.write(`${plain(ended.message ?? 'The deploy has failed')}\n`)
  return 1
}

/** Waits for a one-off job to finish, so that build scripts can depend on the result. @returns the exit code */
async function reportOnce(cli: CliContext, session: Session, service: string, flags: ApplyFlags): Promise<number> {
  const status = await session.call('GET /api/deployments/{service}', { params: { service } })
  if (status.deployment.job?.kind !== 'once') return 0
  if (!flags.detach) return (await followJobRun(cli, session, status, flags)).exitCode
  cli.stderr.write(`Check the result with "p2p jobs". A deploy with --after ${plain(service)} waits for this job\n`)
  return 0
}

/** Routes the `--host` names to a service that does not change. @returns the exit code */
export async function setHosts(cli: CliContext, session: Session, service: string, flags: ApplyFlags): Promise<number> {
  return reportHosts(cli, session, service, await routeHosts(session, service, flags))
}

/** @param rollout the rollout that must succeed first */
async function routeHosts(
  session: Session,
  service: string,
  flags: ApplyFlags,
  rollout?: ApiRollout,
): Promise<ApiOperation | undefined> {
  const requests = await hostRequests(session, service, flags)
  if (requests.length === 0) return undefined
  const body = { hosts: requests.map(({ service: _service, ...host }) => host), generation: rollout?.generation }
  return session.call('POST /api/deployments/{service}/hosts', { params: { service }, body })
}

/** Waits for the hosts, and says which ones are routed. @returns the exit code */
async function reportHosts(
  cli: CliContext,
  session: Session,
  service: string,
  routing: ApiOperation | undefined,
  failed?: ApiRollout,
): Promise<number> {
  if (!routing) return 0
  const ended = await followOperation(cli, session, routing, { isQuiet: true })
  if (!ended) return INTERRUPTED
  const results = new Map(
    ended.steps.flatMap(({ host, state }) => (host === undefined ? [] : [[host, state === 'succeeded']])),
  )
  if (!failed) {
    if (ended.state === 'failed') throw new CliError('P2P_DEPLOY_REFUSED', ended.message ?? '')
    const { hosts } = await session.call('GET /api/hosts')
    cli.stderr.write(
      await hostAdvice(
        cli,
        session,
        hosts.filter(({ host }) => results.has(host)),
      ),
    )
    return 0
  }
  for (const [host, isRouted] of results) {
    if (!isRouted)
      cli.stderr.write(`${plain(`${host} was not routed to ${service}`)}. Include the host again in the next deploy\n`)
    else if (failed.from_version === undefined)
      cli.stderr.write(`${plain(`${host} is routed to ${service}`)}, and will respond once the service is healthy\n`)
  }
  return 0
}

/**
 * Checks the `--host` names before a deploy changes anything.
 * @throws {P2PError} the error that {@link setHosts} would throw
 */
export async function checkHosts(session: Session, service: string, flags: ApplyFlags): Promise<void> {
  for (const { host, ...body } of await hostRequests(session, service, flags)) {
    await session.call('POST /api/hosts/{host}/plan', { params: { host }, body })
  }
}

async function hostRequests(session: Session, service: string, { host: names = [], login, manifestLogin }: ApplyFlags) {
  if (names.length === 0) return []
  const { hosts } = await session.call('GET /api/hosts')
  return names.map((name) => {
    // Apply the manifest's sign-in requirement only to new hosts, so that a deploy does not overwrite a setting that a user has changed.
    const isNew = !hosts.some((existing) => existing.host === name.toLowerCase())
    return { host: name, service, ...loginBody(login ?? (isNew ? manifestLogin : undefined)) }
  })
}
