import type { CliContext } from '../../context.ts'
import { LeaderFinder } from '../leader-finder.ts'
import { withinLimit } from '../within-limit.ts'
import { readCredential } from './credential-file.ts'
import type { Login } from './login-file.ts'

/** The maximum token lifetime that a coordinator allows: one working day. */
const TOKEN_TTL_S = 12 * 3600

/** Exchanges the credential in the file for an access token. The request goes to `url`, which defaults to the URL in the file. */
export async function signIn(
  cli: CliContext,
  credentialFile: string,
  { url, profile }: { url?: string | undefined; profile?: string } = {},
): Promise<Login> {
  const operator = readCredential(credentialFile)
  const target = { url: url ?? operator.url, caCertificate: operator.ca_certificate, accessToken: undefined }
  const body = { credential: operator.credential, ttl_s: TOKEN_TTL_S }
  const finder = new LeaderFinder(cli, { url: target.url, profile })
  const ask = () => finder.call(target, 'POST /auth/token', { body })
  const response = await withinLimit(cli, ask)
  return {
    url: target.url,
    cluster: operator.cluster,
    ca_certificate: operator.ca_certificate,
    access_token: response.access_token,
    expires_at_ms: cli.wallMs() + response.expires_in * 1_000,
    role: response.role,
    credential_file: credentialFile,
    credential_url: operator.url,
  }
}
