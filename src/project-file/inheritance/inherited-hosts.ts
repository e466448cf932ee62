/* A host belongs to the project that routes it first. So an environment leaves out the hosts that it inherits, or it could get production's visitors. */
import { usageError } from '../../base/errors.ts'
import type { CliContext } from '../../client/context.ts'
import type { Session } from '../../client/session/connect.ts'
import { plain } from '../../client/terminal/style.ts'

/** The hosts that one service of an environment would inherit. */
export interface InheritedHosts {
  environment: string
  /** The service's name in the cluster. */
  service: string
  hosts: readonly string[]
  /** How the service gets hosts of its own, as a clause such as `set "hosts" under environments.staging.services.web`. */
  override: string
}

/**
 * Prints which hosts are left out.
 * @throws {CliError} P2P_CLI_USAGE if the environment serves one of them already, because only the user knows whose host that should be
 */
export async function reportInheritedHosts(
  cli: CliContext,
  session: Session,
  inherited: readonly InheritedHosts[],
): Promise<void> {
  if (inherited.length === 0) return

  const { hosts: routes } = await session.call('GET /api/hosts')
  const problems = inherited.flatMap(({ environment, service, hosts, override }) =>
    routes
      .filter((route) => route.service === service && hosts.some((host) => routeOf(host) === routeOf(route.host)))
      .map(
        ({ host }) =>
          `${service} serves ${host}, which ${environment} inherits from production. To keep that host in ${environment}, ${override}. To free it for production, run: p2p hosts remove ${host}`,
      ),
  )
  if (problems.length > 0) throw usageError(problems.map(plain).join('\n'))

  for (const { environment, hosts, override } of inherited)
    cli.stderr.write(
      `warning: ${plain(`Left out of ${environment}: ${hosts.join(', ')}. To give it a host, ${override}`)}\n`,
    )
}

/** A file may write a host in capitals, in Unicode, or with a slash at the end. */
function routeOf(host: string): string {
  return URL.parse(`https://${host}`)?.href.replace(/\/$/, '') ?? host
}
