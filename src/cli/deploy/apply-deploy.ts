import type { DeployRequest, Host, Rollout } from '../../api/types.ts'
import { codeOf } from '../../base/errors.ts'
import type { CliContext } from '../context.ts'
import type { FlagsOf, withChange } from '../options.ts'
import { plain } from '../output/style.ts'
import { mentionMissingBackups } from '../session/backup-directories.ts'
import type { Session } from '../session/connect.ts'
import { PREPARATION_MS_MAX } from '../session/deployment-path.ts'
import { followJobRun } from '../session/follow/report-job-run.ts'
import { reportRollout } from '../session/follow/report-rollout.ts'
import { hostAdvice } from '../session/host-advice.ts'
import { sendWithSource } from './request-plan.ts'
import { loginBody } from './host-login.ts'

type Login = Parameters<typeof loginBody>[0]
export type ApplyFlags = FlagsOf<typeof withChange> & { host?: string[]; login?: Login; manifestLogin?: Login }

/** Sends a deploy request, follows its rollout, and then routes the hosts. @returns the exit code */
export async function applyDeploy(
  cli: CliContext,
  session: Session,
  service: string,
  body: DeployRequest,
  flags: ApplyFlags,
): Promise<number> {
  const rollout = await sendWithSource(body, (sent) =>
    session.call('PUT /api/deployments/{service}', { params: { service }, timeoutMs: PREPARATION_MS_MAX, body: sent }),
  )
  const exitCode = await reportRollout(cli, session, rollout, flags)
  if (exitCode !== 0) {
    await keepHosts(cli, session, rollout, flags)
    return exitCode
  }
  // A job has no instances to wait for, so its rollout succeeds as soon as it is created.
  if (rollout.state === 'succeeded') return reportOnce(cli, session, service, flags)
  if (rollout.from_version === undefined && !flags.detach) await mentionMissingBackups(cli, session, service)
  return setHosts(cli, session, service, flags)
}

/**
 * Handles the hosts of a deploy that failed or was interrupted. A first deploy keeps its other flags for the next attempt, so its hosts are
 * routed too, unless that would take requests away from another service. Hosts that are not routed are named.
 */
async function keepHosts(cli: CliContext, session: Session, rollout: Rollout, flags: ApplyFlags): Promise<void> {
  if (!flags.host?.length) return
  const { service } = rollout
  const { hosts } = await session.call('GET /api/hosts')
  const hostname = (name: string): string => name.toLowerCase().replace(/\/.*/, '')
  const isServed = (name: string): boolean =>
    hosts.some(({ host }) => [hostname(name), hostname(name).replace(/^[^.]+/, '*')].includes(hostname(host)))
  const missing = flags.host.filter(
    (name) => !hosts.some((one) => one.host === name.toLowerCase() && one.service === service),
  )
  const kept = rollout.from_version === undefined ? missing.filter((name) => !isServed(name)) : []
  for (const body of await hostRequests(session, service, { ...flags, host: kept }))
    await session.call('PUT /api/hosts', { body })
  for (const name of missing) {
    const text = kept.includes(name)
      ? `${name} is routed to ${service}, and will respond once the service is healthy`
      : `${name} was not routed to ${service}. Include the host again in the next deploy`
    cli.stderr.write(`${plain(text)}\n`)
  }
}

/** Waits for a one-off job to finish, so that build scripts can depend on the result. @returns the exit code */
async function reportOnce(cli: CliContext, session: Session, service: string, flags: ApplyFlags): Promise<number> {
  const status = await session.call('GET /api/deployments/{service}', { params: { service } })
  if (status.deployment.job?.kind !== 'once') return 0
  if (!flags.detach) return (await followJobRun(cli, session, status, flags)).exitCode
  cli.stderr.write(`Check the result with "p2p jobs". A deploy with --after ${plain(service)} waits for this job\n`)
  return 0
}

/** Routes the `--host` names to the service. @returns the exit code */
export async function setHosts(cli: CliContext, session: Session, service: string, flags: ApplyFlags): Promise<number> {
  const set: Host[] = []
  for (const body of await hostRequests(session, service, flags))
    set.push(await session.call('PUT /api/hosts', { body }))
  if (set.length > 0) cli.stderr.write(await hostAdvice(cli, session, set))
  return 0
}

/**
 * Checks the `--host` names before a deploy changes anything. A coordinator of an earlier release cannot check them in advance.
 * @throws {P2PError} the error that {@link setHosts} would throw
 */
export async function checkHosts(session: Session, service: string, flags: ApplyFlags): Promise<void> {
  for (const { host, ...body } of await hostRequests(session, service, flags)) {
    await session.call('POST /api/hosts/{host}/plan', { params: { host }, body }).catch((error: unknown) => {
      if (codeOf(error) !== 'P2P_HTTP_NOT_FOUND') throw error
    })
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
