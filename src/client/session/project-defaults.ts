import { abilitiesOf, type NodeAbilities } from '../../base/cluster/node-abilities.ts'
import { codeOf } from '../../base/errors.ts'
import { parseDefaultDomain } from '../../base/net/default-host.ts'
import type { DatabaseVersions } from '../../base/services/databases.ts'
import type { CliContext } from '../context.ts'
import { type ConnectionFlags, connect, hasEnvironmentLogin } from './connect.ts'
import { LeaderFinder } from './leader-finder.ts'
import { DEFAULT_PROFILE, readLogin } from './sign-in/login-file.ts'

/** Long enough to skip one unreachable coordinator. */
const WAIT_MS_MAX = 3_000

export interface ProjectDefaults {
  domain?: string | undefined
  databaseVersions?: DatabaseVersions | undefined
  nodes?: NodeAbilities | undefined
}

/** Asks the cluster what suits a new project, for a command that also works offline. Returns nothing if there is no cluster or no response. */
export async function findProjectDefaults(cli: CliContext, flags: ConnectionFlags = {}): Promise<ProjectDefaults> {
  const { profile = DEFAULT_PROFILE } = flags
  let isSignedIn = hasEnvironmentLogin(cli)
  try {
    const login = isSignedIn ? undefined : readLogin(cli, profile)
    if (login) {
      isSignedIn = true
      // Connecting may refresh the token, and a refresh that is cut short loses the session. So the time limit applies to a probe.
      await new LeaderFinder(cli, { url: flags.url ?? login.url, profile }).send(
        { caCertificate: login.ca_certificate, accessToken: undefined },
        { method: 'GET', path: '/health', signal: AbortSignal.timeout(WAIT_MS_MAX) },
      )
    }
    const session = await connect(cli, flags)
    const signal = AbortSignal.timeout(WAIT_MS_MAX)
    const { default_domain: domain } = await session.call('GET /api/hosts', { signal })
    // Some tokens may not call this route. A deploy then names the versions that can run.
    const found = await session.call('GET /api/database-versions', { signal }).catch(() => undefined)
    const { nodes } = await session.call('GET /cluster/nodes', { signal }).catch(() => ({ nodes: [] }))
    return {
      domain: domain === undefined ? undefined : parseDefaultDomain(domain),
      databaseVersions: found?.versions,
      nodes: abilitiesOf(nodes.flatMap(({ status, metadata }) => (status === 'left' ? [] : metadata))),
    }
  } catch (error) {
    if ((flags.profile ?? flags.url) !== undefined) throw error
    if (isSignedIn || codeOf(error) !== 'P2P_CLI_NOT_LOGGED_IN')
      cli.stderr.write(
        'warning: Could not ask the cluster for its default domain and its databases. To specify a domain, use --domain\n',
      )
    return {}
  }
}
