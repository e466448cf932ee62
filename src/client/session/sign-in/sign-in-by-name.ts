import { createHash, X509Certificate } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { request } from 'node:https'
import { isAbsolute, join } from 'node:path'
import type { ApiTrust } from '../../../api/types.ts'
import { CliError, codeOf, messageOf, PkiError, usageError } from '../../../base/errors.ts'
import { decodeText } from '../../../base/text/text-encoding.ts'
import type { CliContext } from '../../context.ts'
import { askSecret } from '../../prompt.ts'
import { connectionError } from '../api-client.ts'
import { LeaderFinder } from '../leader-finder.ts'
import { chooseCredentialFile, readCredential } from './credential-file.ts'
import { type Login, readLogin } from './login-file.ts'
import { userPassword } from './new-password.ts'
import { USER_TOKEN_TTL_S, tokensOf } from './refresh-login.ts'

const RESPONSE_BYTES_MAX = 64 * 1_024
const TIMEOUT_MS = 10_000

/** The flags for signing in as a user. */
export interface NameFlags {
  name: string
  passwordFd?: number | undefined
  caFile?: string | undefined
  fingerprint?: string | undefined
}

/**
 * Signs in with a name and password, and prompts for a code if the user has a second factor.
 * @param url the coordinator's URL; defaults to that of the stored login or a local operator credential
 * @throws {CliError} P2P_CLI_USAGE, P2P_CLI_UNREACHABLE; {PkiError} P2P_PKI_UNTRUSTED_COORDINATOR; any error from the coordinator
 */
export async function signInByName(
  cli: CliContext,
  url: string | undefined,
  flags: NameFlags & { profile: string },
): Promise<Login> {
  return signInAt(cli, await coordinatorOf(cli, url, flags), flags)
}

/** Like {@link signInByName}, for a coordinator that is already trusted. */
export async function signInAt(
  cli: CliContext,
  place: SignInTarget,
  flags: Pick<NameFlags, 'name' | 'passwordFd'> & { profile: string; password?: string | undefined },
): Promise<Login> {
  const target = { url: place.url, caCertificate: place.caCertificate, accessToken: undefined }
  const password =
    flags.password ??
    (await userPassword(cli, `Password for ${flags.name}`, {
      descriptor: flags.passwordFd,
      isNew: false,
    }))
  const finder = new LeaderFinder(cli, { url: place.url, profile: flags.profile })
  const ask = async (code?: string) =>
    await finder.call(target, 'POST /auth/token', {
      body: { name: flags.name, password, ttl_s: USER_TOKEN_TTL_S, ...(code !== undefined && { code }) },
    })
  const response = await ask().catch(async (error: unknown) => {
    if (codeOf(error) !== 'P2P_AUTH_CODE_REQUIRED' || !cli.input.isTTY) throw error
    return ask(await askSecret(cli, 'Authenticator code'))
  })
  const status = await finder.call({ ...target, accessToken: response.access_token }, 'GET /api/status')
  return {
    url: target.url,
    cluster: status.cluster,
    ca_certificate: target.caCertificate,
    ...tokensOf(response, cli.wallMs()),
    name: flags.name,
    credential_file: '',
    credential_url: target.url,
  }
}

/** A coordinator's URL and the root certificate used to verify it. */
export interface SignInTarget {
  url: string
  caCertificate: string
}

/**
 * Finds the coordinator from the flags, the stored profile or a local operator credential, in that order.
 * @throws {CliError} P2P_CLI_USAGE, P2P_CLI_UNREACHABLE; {PkiError} P2P_PKI_UNTRUSTED_COORDINATOR
 */
export async function coordinatorOf(
  cli: CliContext,
  url: string | undefined,
  { caFile, fingerprint, profile }: Pick<NameFlags, 'caFile' | 'fingerprint'> & { profile: string },
): Promise<SignInTarget> {
  if (caFile !== undefined || fingerprint !== undefined) {
    if (url === undefined) throw usageError("Specify the coordinator's URL, as https://HOST:PORT")
    return {
      url,
      caCertificate: caFile === undefined ? await rootOf(url, fingerprint as string) : readRoot(cli, caFile),
    }
  }
  const known = readLogin(cli, profile)
  if (known && (url === undefined || url === known.url)) return { url: known.url, caCertificate: known.ca_certificate }
  try {
    const operator = readCredential(await chooseCredentialFile(cli, undefined))
    return { url: url ?? operator.url, caCertificate: operator.ca_certificate }
  } catch (error) {
    throw new CliError(
      'P2P_CLI_USAGE',
      'Cannot verify the coordinator. Specify --fingerprint HEX (shown by "p2p ca show" and in your invitation) or --ca-file FILE',
      {},
      { cause: error },
    )
  }
}

function readRoot(cli: CliContext, file: string): string {
  const path = isAbsolute(file) ? file : join(cli.workingDirectory, file)
  if (!existsSync(path)) throw usageError(`File ${file} not found`)
  try {
    return new X509Certificate(decodeText(readFileSync(path))).toString()
  } catch (error) {
    throw usageError(`${file} is not a PEM certificate: ${messageOf(error)}`)
  }
}

/**
 * Fetches the root certificate over an unverified connection and checks the certificate against the fingerprint. No credentials are sent until
 * this check has passed.
 */
export async function rootOf(
  url: string,
  fingerprint: string,
  { label = 'fingerprint', signal }: { label?: string; signal?: AbortSignal } = {},
): Promise<string> {
  const expected = normalFingerprint(fingerprint)
  if (!/^[\da-f]{64}$/.test(expected)) {
    throw usageError(`Invalid ${label}: expected 64 hexadecimal digits, as shown by "p2p ca show"`)
  }
  const root = rootIn(await fetchUnverified(new URL('/internal/ca-cert', url), signal), url)
  if (root.fingerprint === expected) return root.pem
  throw new PkiError(
    'P2P_PKI_UNTRUSTED_COORDINATOR',
    `${url} belongs to a different cluster: its root certificate does not match the fingerprint`,
    { url },
  )
}

function rootIn(response: string, url: string): { pem: string; fingerprint: string } {
  try {
    const { ca_certificate: pem } = JSON.parse(response) as ApiTrust
    // The fingerprint covers only the first certificate, but TLS would trust all of them.
    if (pem.split('-----BEGIN').length !== 2) throw new Error('expected one certificate')
    return { pem, fingerprint: rootFingerprint(pem) }
  } catch (error) {
    const message = `${url} is not a coordinator: it did not return one root certificate`
    throw new PkiError('P2P_PKI_UNTRUSTED_COORDINATOR', message, { url }, { cause: error })
  }
}

export function normalFingerprint(text: string): string {
  return text.toLowerCase().replace(/[\s:]/g, '')
}

/** Returns a root certificate's fingerprint, as printed by `p2p ca show` and accepted by `--fingerprint`. */
export function rootFingerprint(pem: string): string {
  const key = new X509Certificate(pem).publicKey.export({ type: 'spki', format: 'der' })
  return createHash('sha256').update(key).digest('hex')
}

/** @param mayRedirect whether to follow a standby's refusal to the leader */
function fetchUnverified(url: URL, signal: AbortSignal | undefined, mayRedirect = true): Promise<string> {
  return new Promise((resolve, reject) => {
    const refuse = (error: Error): void => reject(connectionError(error, url.origin))
    const options = { rejectUnauthorized: false, agent: false, timeout: TIMEOUT_MS, signal }
    const outgoing = request(url, options, (incoming) => {
      let text = ''
      incoming.setEncoding('utf8')
      incoming.on('data', (chunk: string) => {
        text += chunk
        if (text.length > RESPONSE_BYTES_MAX) outgoing.destroy(new Error('response is too large'))
      })
      incoming.on('end', () => {
        const leader = mayRedirect ? leaderNamedIn(text) : undefined
        if (incoming.statusCode === 200) resolve(text)
        else if (leader) resolve(fetchUnverified(new URL(url.pathname, leader), signal, false))
        else refuse(new Error(`not a coordinator (status ${incoming.statusCode})`))
      })
      incoming.on('error', refuse)
    })
    outgoing.on('timeout', () => outgoing.destroy(Object.assign(new Error('request timed out'), { code: 'ETIMEDOUT' })))
    outgoing.on('error', refuse)
    outgoing.end()
  })
}

function leaderNamedIn(problemText: string): URL | undefined {
  try {
    const { leader } = (JSON.parse(problemText) as { details: { leader?: string } }).details
    return leader === undefined ? undefined : new URL(`https://${leader}`)
  } catch {
    return undefined
  }
}
