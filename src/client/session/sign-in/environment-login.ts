import { CliError, codeOf, messageOf, PkiError, usageError } from '../../../base/errors.ts'
import type { CliContext } from '../../context.ts'
import { checkedUrl } from '../checked-url.ts'
import { LeaderFinder } from '../leader-finder.ts'
import { DEFAULT_PROFILE, type Login, readLogin } from './login-file.ts'
import { normalFingerprint, rootFingerprint, rootOf } from './sign-in-by-name.ts'
import { isServiceAccountToken, tokenLogin } from './sign-in-by-token.ts'

const SOURCES = {
  P2P_URL: "the coordinator's address, as https://HOST:8001",
  P2P_TOKEN: 'the token from "p2p users add NAME --program deploy"',
  P2P_FINGERPRINT: 'the fingerprint from "p2p ca show"',
}

/** Each address has this long to respond before the next one is tried too. */
const HEAD_START_MS = 500

/**
 * Signs in with P2P_URL, P2P_TOKEN and P2P_FINGERPRINT. Stores nothing, and sends the token only to a server that matches the fingerprint.
 * @param isChosen whether `url` comes from `--url`, which rules out P2P_FALLBACK_URLS
 * @returns undefined if the variables are incomplete but agree with the stored login, as in a script that passes them to `p2p login`
 * @throws {P2PError} naming the variable that is missing or wrong
 */
export async function environmentLogin(
  cli: CliContext,
  url: string | undefined,
  isChosen = false,
): Promise<{ login: Login; finder: LeaderFinder } | undefined> {
  const token = cli.token ?? cli.environment.P2P_TOKEN?.trim()
  const fingerprint = cli.environment.P2P_FINGERPRINT?.trim()
  const fix = cli.tokenSource?.fix
  if (!url || !token || !fingerprint) {
    if (agreesWithStoredLogin(cli, token, fingerprint)) return undefined
    const values = { P2P_URL: url, P2P_TOKEN: token, P2P_FINGERPRINT: fingerprint }
    const missing = Object.entries(SOURCES).filter(([name]) => !values[name as keyof typeof values])
    const lines = missing.map(([name, source]) => `\n  ${name} is empty or not set. ${fix ?? `Set it to ${source}`}`)
    throw new CliError('P2P_CLI_NOT_LOGGED_IN', `Cannot sign in from the environment:${lines.join('')}`)
  }
  if (!isServiceAccountToken(token)) {
    throw usageError(`P2P_TOKEN is not a service account token. ${fix ?? `Set it to ${SOURCES.P2P_TOKEN}`}`)
  }

  const urls = isChosen ? [url] : [url, ...fallbackUrls(cli)]
  const coordinator = await findCoordinator(cli, urls, fingerprint)
  const finder = new LeaderFinder(cli, { url: coordinator.url, isChosen, storesNothing: true })
  const login = await tokenLogin(finder, { ...coordinator, accessToken: token }).catch((error: unknown) => {
    const isRejected =
      codeOf(error)?.startsWith('P2P_AUTH_TOKEN_') || codeOf(error) === 'P2P_RPC_AUTHENTICATION_REQUIRED'
    throw isRejected ? tokenRejected(cli, coordinator.url, messageOf(error)) : error
  })
  return { login, finder }
}

function fallbackUrls({ environment }: CliContext): string[] {
  const entries = environment.P2P_FALLBACK_URLS?.split(/[\s,]+/) ?? []
  return entries.flatMap((entry) => checkedUrl(entry, 'URL in P2P_FALLBACK_URLS') ?? [])
}

/** Returns the first address that responds with the root certificate of this fingerprint. */
async function findCoordinator(
  cli: CliContext,
  urls: readonly string[],
  fingerprint: string,
): Promise<{ url: string; caCertificate: string }> {
  const done = new AbortController()
  const attempts = urls.map(async (url, index) => {
    if (index > 0) await cli.pause(index * HEAD_START_MS, done.signal)
    const caCertificate = await rootOf(url, fingerprint, { label: 'P2P_FINGERPRINT', signal: done.signal })
    return { url, caCertificate }
  })

  try {
    return await Promise.any(attempts)
  } catch (error) {
    throw noCoordinator((error as AggregateError).errors)
  } finally {
    done.abort()
  }
}

/** @param errors the one for P2P_URL comes first */
function noCoordinator([first, ...others]: readonly unknown[]): unknown {
  const reasons = others.map((error) => `\n  ${messageOf(error)}`).join('')
  if (first instanceof PkiError) {
    const advice = `The token was not sent. Check P2P_URL, and set P2P_FINGERPRINT to ${SOURCES.P2P_FINGERPRINT}`
    return new PkiError(first.code, `${first.message}. ${advice}${reasons}`, first.details)
  }

  const isUnreachable = first instanceof CliError && first.code === 'P2P_CLI_UNREACHABLE'
  return isUnreachable ? new CliError(first.code, first.message + reasons, first.details, { cause: first }) : first
}

export function tokenRejected({ tokenSource }: CliContext, url: string, reason = 'it has been revoked'): CliError {
  const variable = tokenSource?.variable ?? 'P2P_TOKEN'
  const fix = tokenSource?.fix ?? 'An admin can issue a new token with: p2p users reset NAME'
  const message = `${url} rejected ${variable}: ${reason}. ${fix}`
  return new CliError('P2P_CLI_NOT_LOGGED_IN', message)
}

function agreesWithStoredLogin(cli: CliContext, token: string | undefined, fingerprint: string | undefined): boolean {
  const stored = readLogin(cli, DEFAULT_PROFILE)
  if (!stored || (token && token !== stored.access_token)) return false
  return !fingerprint || normalFingerprint(fingerprint) === rootFingerprint(stored.ca_certificate)
}
