import { codeOf, messageOf } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { connect, hasEnvironmentLogin } from '../../../client/session/connect.ts'
import { LeaderFinder } from '../../../client/session/leader-finder.ts'
import { DEFAULT_PROFILE, type Login, readLogin } from '../../../client/session/sign-in/login-file.ts'
import { type DoctorFinding, ok, problem, skippedFinding, warning } from './finding.ts'

/** Checks the stored login: the node must respond, present a certificate from the cluster CA and accept the token. */
export async function checkLogin(cli: CliContext): Promise<DoctorFinding[]> {
  if (hasEnvironmentLogin(cli)) return [await checkEnvironmentLogin(cli)]
  let login: Login | undefined
  try {
    login = readLogin(cli, DEFAULT_PROFILE)
  } catch (error) {
    return [problem('Login', messageOf(error), 'remove the file and run "p2p login"')]
  }
  if (!login) return [skippedFinding('Login', 'not signed in')]
  const end = relativeTime(login.expires_at_ms, cli.wallMs())
  const target = { url: login.url, caCertificate: login.ca_certificate, accessToken: login.access_token }
  const finder = new LeaderFinder(cli, { url: login.url, profile: DEFAULT_PROFILE })
  try {
    await finder.call(target, 'GET /api/status', { timeoutMs: 5_000 })
    return [
      ok('TLS trust', `${finder.url} presents a certificate from cluster ${login.cluster}`),
      ok('Login', `as ${login.role}; expires ${end}`),
    ]
  } catch (error) {
    return [explain(login, error)]
  }
}

async function checkEnvironmentLogin(cli: CliContext): Promise<DoctorFinding> {
  try {
    const { login, url } = await connect(cli, {})
    return ok('Login', `as ${login.name ?? login.role} to cluster ${login.cluster} at ${url}`)
  } catch (error) {
    return problem('Login', messageOf(error), 'check P2P_URL, P2P_TOKEN and P2P_FINGERPRINT')
  }
}

function explain(login: Login, error: unknown): DoctorFinding {
  const message = messageOf(error)
  const code = codeOf(error)
  if (code === 'P2P_PKI_UNTRUSTED_COORDINATOR') {
    return problem(
      'TLS trust',
      message,
      'make sure that the connection is not being intercepted, then run "p2p login" again',
    )
  }
  if (code === 'P2P_PKI_CLOCK_SKEW') return problem('TLS trust', message, 'correct the clock')
  if (code === 'P2P_CLI_UNREACHABLE')
    return warning('Login', message, `start the node at ${login.url}, or sign in to another node`)
  return warning('Login', message, 'run "p2p login" again')
}
