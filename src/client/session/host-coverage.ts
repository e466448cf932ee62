import type { ApiGateways, ApiHost } from '../../api/types.ts'
import { messageOf } from '../../base/errors.ts'
import { loginWarnings } from '../../gateway/contract/host-lines.ts'
import type { CliContext } from '../context.ts'
import { plain } from '../terminal/style.ts'
import type { Session } from './connect.ts'

/** Pauses between checks of whether the gateways have applied a change: about five seconds in total. */
const PAUSES_MS = [50, 100, 200, 400, 800, 1_600, 2_000]

const RULES = { login: 'login', password: 'password', pause: 'pause', allow: 'allow list' } as const

/** Describes the access rules that a host inherits. Also describes which other hosts the rules of this host do and do not protect. */
export async function hostCoverage(session: Session, changed: ApiHost): Promise<string> {
  const { hosts } = await session.call('GET /api/hosts')
  const lines = hosts.flatMap((each) => {
    const isChanged = each.host === changed.host
    const covered = (each.inherits ?? [])
      .filter(({ from }) => isChanged || from === changed.host)
      .map(({ rule, from }) => `The ${RULES[rule]} of ${from} also covers ${each.host}`)
    const wildcards = hosts.filter((other) => (isChanged || other.host === changed.host) && isLeftOut(each, other))
    return [
      ...covered,
      ...wildcards.map(({ host }) => `${each.host} is a separate site, so the access rules of ${host} do not cover it`),
    ]
  })
  return lines.map((line) => `${plain(line)}\n`).join('') + loginWarnings(hosts, [changed.service])
}

/** Waits briefly for the reachable gateways to confirm the current hosts. @returns the gateways, whether or not they did */
export async function confirmedGateways(cli: CliContext, session: Session): Promise<ApiGateways> {
  const { signal } = new AbortController()
  for (const pauseMs of PAUSES_MS) {
    const response = await session.call('GET /api/gateways')
    if (!response.gateways.some(({ state, plan_state: plan }) => plan === 'pending' && state !== 'away'))
      return response
    await cli.pause(pauseMs, signal)
  }
  return session.call('GET /api/gateways')
}

/** After a change of a host, names each gateway that has not applied or stored it. */
export async function reportGateways(cli: CliContext, session: Session): Promise<void> {
  for (const line of gatewayWarnings(await confirmedGateways(cli, session))) cli.stderr.write(`${line}\n`)
}

/** After a revocation, names each gateway that cannot have received it. */
export async function reportUnreachableGateways(cli: CliContext, session: Session): Promise<void> {
  // The revocation has succeeded, so this must not fail the command. An admin may have revoked their own session.
  const response = await session.call('GET /api/gateways').catch((error: unknown) => {
    cli.stderr.write(`Warning: could not check that every gateway is reachable: ${plain(messageOf(error))}\n`)
  })
  for (const { node_id: id, state } of response?.gateways ?? []) {
    if (state !== 'away') continue
    cli.stderr.write(`Warning: Gateway ${plain(id)} does not respond, so it may still accept the revoked app logins\n`)
  }
}

/** Returns a warning for each gateway that has not applied or stored the current hosts. */
export function gatewayWarnings({ gateways }: ApiGateways): string[] {
  return gateways.flatMap(({ plan_problem: problem }) => (problem === undefined ? [] : `Warning: ${plain(problem)}`))
}

/** Whether `site` is a name that the wildcard matches, and the wildcard has access rules. */
function isLeftOut(site: ApiHost, wildcard: ApiHost): boolean {
  const hasRules =
    (wildcard.login ??
      wildcard.has_password ??
      wildcard.is_paused ??
      wildcard.allow ??
      wildcard.deny ??
      wildcard.rate_limit) !== undefined
  return hasRules && /^[^*/]+$/.test(site.host) && site.host.replace(/^[^.]+/, '*') === wildcard.host.split('/')[0]
}
