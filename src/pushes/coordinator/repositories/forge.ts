import { createHmac, hash, timingSafeEqual } from 'node:crypto'
import type { ExternalHosts } from '../../../base/net/external-hosts.ts'
import { cutText } from '../../../base/text/cut-text.ts'
import { RpcError } from '../../../base/errors.ts'
import { httpRequest } from '../../../platform/http-request.ts'
import type { FORGES, Webhook } from '../../contract/repository.ts'

const TIMEOUT_MS = 10_000
const WEBHOOK_MEBIBYTES_MAX = 5
/** GitHub's limit. */
const DESCRIPTION_CHARACTERS_MAX = 140
/** GitHub refuses a description with a character above U+FFFF, as most emoji are. The joiners and selectors of an emoji go with it. */
const REFUSED_CHARACTERS = /[\u{10000}-\u{10FFFF}\p{Surrogate}](?:\u200D|\uFE0F)*/gu
/** A timeout, GitLab's conflict with a concurrent update, and a rate limit. */
const TEMPORARY_STATUSES: ReadonlySet<number> = new Set([408, 409, 429])
/** A forge responds with 404 if the token may not see the repository. */
const TOKEN_STATUSES: ReadonlySet<number> = new Set([401, 403, 404])
const REFUSAL_BYTES_MAX = 4_096
/** A page of check runs includes their reports. */
const RESOURCE_BYTES_MAX = 16 * 2 ** 20

export interface Forge {
  kind: (typeof FORGES)[number]
  /** The repository's resource in the forge's REST API. */
  api: string
  /** Set if the token may read GitHub's workflows, but not its check runs. */
  hidesCheckRuns?: true | undefined
}

export interface ForgeAccess {
  token: string
  signal: AbortSignal
  external: ExternalHosts | undefined
}

/** A forge has responded with an error. */
export class ForgeRefusal extends Error {
  declare readonly cause: 'rate limit' | 'token' | undefined
}

export interface CommitStatus {
  commit: string
  branch: string
  /** `held` waits for approval. */
  state: 'pending' | 'held' | 'success' | 'failure'
  /** A later status with the same name replaces this one. */
  name: string
  description: string
  link: string
}

interface ForgeResponse {
  ok: boolean
  status: number
  isJson: boolean
  isRateLimited: boolean
  /** The start of the body. */
  text: string
}

const GITHUB_STATES = { pending: 'pending', held: 'pending', success: 'success', failure: 'failure' }
const STATES: Record<Forge['kind'], Record<CommitStatus['state'], string>> = {
  github: GITHUB_STATES,
  gitea: GITHUB_STATES,
  // A running status cannot become pending again.
  gitlab: { pending: 'running', held: 'canceled', success: 'success', failure: 'failed' },
  bitbucket: { pending: 'INPROGRESS', held: 'STOPPED', success: 'SUCCESSFUL', failure: 'FAILED' },
}

/** The forges whose API has another address than their site. */
const HOSTED = [
  { site: 'https://github.com', kind: 'github', api: 'https://api.github.com/repos/' },
  { site: 'https://bitbucket.org', kind: 'bitbucket', api: 'https://api.bitbucket.org/2.0/repositories/' },
] as const

/** Returns the web address at which a forge was found. */
export function siteOf({ api }: Forge): URL {
  return new URL(
    HOSTED.find((each) => api.startsWith(each.api))?.site ?? api.replace(/\/api\/v\d\/(repos|projects)\/.*/, ''),
  )
}

/**
 * Finds the forge by asking each kind of API for the repository.
 * @param site the forge's web address. Defaults to the repository's server
 */
export async function findForge(
  url: URL,
  site: URL | undefined,
  token: string,
  signal: AbortSignal,
  external?: ExternalHosts,
): Promise<Forge | undefined> {
  const origin = site?.origin ?? (url.protocol.startsWith('http') ? url.origin : `https://${url.hostname}`)
  const prefix = site?.pathname.replace(/\/$/, '') ?? ''
  const full = url.pathname.startsWith(`${prefix}/`) ? url.pathname.slice(prefix.length) : url.pathname
  const path = full.replace(/^\/+|(\.git)?\/*$/g, '')
  const hosted = HOSTED.find((each) => each.site === origin)
  const candidates: Forge[] = hosted
    ? [{ kind: hosted.kind, api: hosted.api + path }]
    : [
        { kind: 'gitea', api: `${origin}${prefix}/api/v1/repos/${path}` },
        { kind: 'gitlab', api: `${origin}${prefix}/api/v4/projects/${encodeURIComponent(path)}` },
        { kind: 'github', api: `${origin}${prefix}/api/v3/repos/${path}` },
      ]
  const responses = await Promise.all(
    candidates.map(({ api }) => request(api, { token, signal, external }).catch(() => undefined)),
  )
  signal.throwIfAborted()
  return candidates.find((_, index) => {
    const response = responses[index]
    return response?.ok && response.isJson
  })
}

/** @returns why the forge refuses the status, if it does @throws if it may accept the status later */
export async function sendCommitStatus(
  { kind, api }: Forge,
  token: string,
  { commit, branch, name, link, ...shown }: CommitStatus,
  signal: AbortSignal,
  external?: ExternalHosts,
): Promise<string | undefined> {
  const state = STATES[kind][shown.state]
  const accepted = shown.description.replaceAll(REFUSED_CHARACTERS, '').replaceAll(/ {2,}/g, ' ').trim()
  const description = cutText(accepted, DESCRIPTION_CHARACTERS_MAX - 1)
  // Without the branch, GitLab picks one that has the commit. Bitbucket's key has at most 40 characters.
  const [path, fields] =
    kind === 'bitbucket'
      ? [
          `commit/${commit}/statuses/build`,
          { key: hash('sha256', name).slice(0, 40), name, url: link, refname: branch },
        ]
      : [`statuses/${commit}`, { context: name, target_url: link, ...(kind === 'gitlab' && { ref: branch }) }]
  const { ok, status, isRateLimited } = await request(
    `${api}/${path}`,
    { token, signal, external },
    { body: { state, description, ...fields } },
  )
  // GitLab refuses to repeat the state that a commit has.
  if (ok || (status === 400 && state === 'running')) return undefined

  const cause = `the forge responded with ${status}`
  if (isRateLimited) throw new Error(`${cause}, because its rate limit is exhausted`)
  if (TEMPORARY_STATUSES.has(status) || status >= 500) throw new Error(cause)

  if (TOKEN_STATUSES.has(status))
    return `${cause}. Run p2p repos add with --token and a token that may write commit statuses`
  if (status < 400) return `${cause}, a redirect. If the repository has moved, run p2p repos add with its new URL`
  return `${cause} to the status of commit ${commit.slice(0, 7)}. Check that the commit still exists on ${branch}`
}

/** Returns a resource of a forge's API, parsed. @throws {ForgeRefusal} or the error of the connection */
export async function readResource(url: string, access: ForgeAccess): Promise<unknown> {
  const { ok, status, isRateLimited, text } = await request(url, access, { bytesMax: RESOURCE_BYTES_MAX })

  const message = `the forge responded with ${status}`
  if (isRateLimited || status === 429)
    throw new ForgeRefusal(`${message}, because its rate limit is exhausted`, { cause: 'rate limit' })
  if (!ok) throw new ForgeRefusal(message, { cause: TOKEN_STATUSES.has(status) ? 'token' : undefined })

  try {
    return JSON.parse(text)
  } catch {
    // The parser's message would quote the response.
    throw new Error("the forge's response is too large, or is not JSON")
  }
}

/** Follows no redirect, so that the token reaches no other server. */
async function request(
  url: string,
  { token, signal, external }: ForgeAccess,
  { body, bytesMax = REFUSAL_BYTES_MAX }: { body?: object; bytesMax?: number } = {},
): Promise<ForgeResponse> {
  const { status, headers, text } = await httpRequest(url, {
    method: body ? 'POST' : 'GET',
    headers: {
      accept: '*/*',
      authorization: `Bearer ${token}`,
      'content-type': 'application/json',
      'user-agent': 'p2p-core',
    },
    body: body && JSON.stringify(body),
    bytesMax,
    signal,
    timeoutMs: TIMEOUT_MS,
    connect: { lookup: await external?.lookupFor(new URL(url).hostname) },
  })

  // GitHub may mention a secondary rate limit only in the body.
  const hasLimit = headers['x-ratelimit-remaining'] === '0' || headers['retry-after'] !== undefined
  return {
    ok: status >= 200 && status < 300,
    status,
    text,
    isJson: headers['content-type']?.includes('json') === true,
    isRateLimited: status === 403 && (hasLimit || /rate limit/i.test(text)),
  }
}

/**
 * Whether a webhook proves the secret. GitHub, Gitea and Bitbucket sign the body, and GitLab sends the secret itself. The body is not stored or parsed.
 * @throws {RpcError} P2P_TRANSPORT_TOO_LARGE
 */
export async function isAuthentic({ headers, body }: Webhook, secret: string): Promise<boolean> {
  const hmac = createHmac('sha256', secret)
  let bytes = 0
  for await (const chunk of body) {
    bytes += chunk.length
    if (bytes > WEBHOOK_MEBIBYTES_MAX * 2 ** 20) {
      const message = `The webhook is larger than ${WEBHOOK_MEBIBYTES_MAX} MiB. Send only push events. The next check finds the push anyway`
      throw new RpcError('P2P_TRANSPORT_TOO_LARGE', message)
    }
    hmac.update(chunk)
  }
  const signature = hmac.digest('hex')
  const proofs = {
    'x-hub-signature-256': `sha256=${signature}`,
    'x-hub-signature': `sha256=${signature}`,
    'x-gitea-signature': signature,
    'x-gitlab-token': secret,
  }
  const digest = (text: unknown): Buffer => hash('sha256', String(text), 'buffer')
  return Object.entries(proofs).some(([name, proof]) => timingSafeEqual(digest(headers[name]), digest(proof)))
}
