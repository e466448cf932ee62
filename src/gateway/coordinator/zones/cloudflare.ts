import { domainToUnicode } from 'node:url'
import { z } from 'zod'
import { tryParseJson } from '../../../base/json/parse-json.ts'
import { messageOf } from '../../../base/errors.ts'
import { retryAfterMsOf } from '../../../base/net/retry-after.ts'
import { type Clock, MINUTE_MS } from '../../../base/time.ts'
import { readStart } from '../../../platform/os/index.ts'
import { isAddressRange } from '../../address-ranges.ts'
import {
  type DnsProvider,
  type DnsRecord,
  type NameChange,
  normalised,
  providerError,
  RECORDS_MAX,
} from './provider.ts'

const API = 'https://api.cloudflare.com/client/v4'
/** Only Enterprise zones have over 3,500 records, so all others take one request. */
const PAGE_RECORDS = 5_000
const RANGES_PATH = '/ips'
const RESPONSE_BYTES_MAX = 8 * 1_024 * 1_024
/** How long Cloudflare blocks a user who has exceeded the rate limit. */
const BLOCKED_MS = 5 * MINUTE_MS
/** A record to delete is gone, or a record to create exists: the zone has changed since it was read. */
const OUTDATED = new Set([81044, 81057, 81058])
const MALFORMED_TOKEN = 6003
const QUOTA_EXCEEDED = 81045
const AUTOMATIC_TTL = { value: 1, seconds: 300 }

const ERROR = z.object({ code: z.number(), message: z.string() })
const FAILURE = z.object({ errors: z.array(ERROR.extend({ error_chain: z.array(ERROR).default([]) })) })
const SUCCESS = z.object({ success: z.literal(true) })
const ZONE_LIST = SUCCESS.extend({
  result: z.array(
    z.object({ id: z.string(), status: z.string().optional(), name_servers: z.array(z.string()).default([]) }),
  ),
})
const RECORD_PAGE = SUCCESS.extend({
  result: z.array(
    z.object({
      id: z.string(),
      name: z.string(),
      type: z.string(),
      content: z.string().default(''),
      ttl: z.number(),
      proxied: z.boolean().optional(),
    }),
  ),
  result_info: z.object({ total_count: z.number() }),
})
const RANGES = z.array(z.string().refine(isAddressRange)).max(256)
const IPS = SUCCESS.extend({ result: z.object({ ipv4_cidrs: RANGES, ipv6_cidrs: RANGES }) })

interface CloudflareNeeds {
  clock: Clock
  credential: () => string
}

/** A zone at Cloudflare. Changes are sent in batches, each of which is one transaction and counts as one request. */
export class Cloudflare implements DnsProvider {
  readonly #needs: CloudflareNeeds
  readonly #name: string
  readonly #api: string
  #zone: z.infer<typeof ZONE_LIST>['result'][number] | undefined

  constructor(needs: CloudflareNeeds, { zone, endpoint = API }: { zone: string; endpoint?: string | undefined }) {
    this.#needs = needs
    this.#name = zone
    this.#api = endpoint.replace(/\/$/, '')
  }

  async read(signal: AbortSignal): Promise<DnsRecord[]> {
    const { id, name_servers: servers } = await this.#findZone(signal)
    const records = new Map<string, DnsRecord[]>()
    for (let page = 1, total = Infinity; records.size < total; page++) {
      const path = `/zones/${id}/dns_records?per_page=${PAGE_RECORDS}&page=${page}`
      const { result, result_info: info } = await this.#request(path, RECORD_PAGE, signal)
      if (info.total_count > RECORDS_MAX)
        throw providerError(`${this.#name} has over ${RECORDS_MAX} records. Delegate a subdomain`)
      const known = records.size
      for (const { content: value, proxied: isProxied, ttl, ...rest } of result)
        records.set(
          rest.id,
          normalised({ ...rest, value, isProxied, ttl: ttl === AUTOMATIC_TTL.value ? AUTOMATIC_TTL.seconds : ttl }),
        )
      // An edit shifts the pages, and a record that was skipped would make its name look unused.
      if (page > 1 && (info.total_count !== total || records.size === known))
        throw providerError(`Someone changed ${this.#name} while it was being read`)
      total = info.total_count
    }
    const delegation = servers.map((value) => normalised({ name: this.#name, type: 'NS', value, ttl: 0 }))
    return [...records.values(), ...delegation].flat()
  }

  async apply(changes: readonly NameChange[], signal: AbortSignal): Promise<void> {
    const body = { deletes: [] as object[], patches: [] as object[], posts: [] as object[] }
    for (const { remove, add } of changes) {
      const unused = new Set(remove)
      for (const { name, type, value, ttl, isProxied = false } of add) {
        const fields = {
          name,
          type,
          content: type === 'TXT' ? `"${value}"` : value,
          ttl: isProxied ? AUTOMATIC_TTL.value : ttl,
        }
        // A batch reaches the name servers record by record, so deleting and creating could leave a name empty for a moment.
        const replaced =
          remove.find((old) => old.value === value) ??
          [...unused].find((old) => old.type === type && !add.some((each) => each.value === old.value))
        if (replaced && unused.delete(replaced)) body.patches.push({ id: replaced.id, ...fields })
        else body.posts.push({ ...fields, proxied: isProxied, comment: 'Managed by P2P Core' })
      }
      body.deletes.push(...[...unused].map(({ id }) => ({ id })))
    }
    await this.#request(`/zones/${(await this.#findZone(signal)).id}/dns_records/batch`, SUCCESS, signal, body)
  }

  async proxyRanges(signal: AbortSignal): Promise<string[]> {
    const { result } = await this.#request(RANGES_PATH, IPS, signal)
    return [...result.ipv4_cidrs, ...result.ipv6_cidrs]
  }

  async #findZone(signal: AbortSignal): Promise<z.infer<typeof ZONE_LIST>['result'][number]> {
    if (this.#zone) return this.#zone
    const result: z.infer<typeof ZONE_LIST>['result'] = []
    // Cloudflare has been known to find an international domain only by its Unicode name.
    for (const name of new Set([this.#name, domainToUnicode(this.#name)]))
      if (result.length === 0)
        result.push(...(await this.#request(`/zones?name=${encodeURIComponent(name)}`, ZONE_LIST, signal)).result)
    this.#zone = result.find(({ status }) => status === 'active')
    if (this.#zone) return this.#zone
    throw providerError(
      result[0]
        ? `${this.#name} is not active at Cloudflare. At your registrar, set its name servers to ${result[0].name_servers.join(', ')}`
        : `Cloudflare shows this token no zone ${this.#name}. Use the domain's name as Cloudflare lists it. ${this.#tokenAdvice()}`,
    )
  }

  async #request<Result>(path: string, schema: z.ZodType<Result>, signal: AbortSignal, body?: object): Promise<Result> {
    const token = this.#needs.credential().trim()
    // The error for an invalid header would quote the token.
    if (!/^[!-~]+$/.test(token))
      throw providerError('The secret is not a Cloudflare API token. Set it to the token alone')
    let response: Response
    let json: unknown
    try {
      response = await fetch(this.#api + path, {
        signal,
        redirect: 'error',
        // The proxy's ranges are public.
        headers: path === RANGES_PATH ? {} : { authorization: `Bearer ${token}`, 'content-type': 'application/json' },
        ...(body && { method: 'POST', body: JSON.stringify(body) }),
      })
      json = await jsonOf(response)
    } catch (error) {
      signal.throwIfAborted()
      const reason = messageOf((error as Error).cause ?? error)
      throw providerError(
        `Cannot reach Cloudflare: ${reason}. Check that every coordinator can connect to ${this.#api}`,
      )
    }
    const parsed = schema.safeParse(json)
    if (response.ok && parsed.success) return parsed.data
    throw this.#failure(response, json, token)
  }

  #failure({ status, headers }: Response, json: unknown, token: string): Error {
    const errors = (FAILURE.safeParse(json).data?.errors ?? []).flatMap((error) => [error, ...error.error_chain])
    const codes = new Set(errors.map(({ code }) => code))
    const reason = errors.map(({ code, message }) => `${message} (${code})`).join(', ') || 'an unexpected response'
    const text = `Cloudflare returned ${status}: ${reason.replaceAll(token, '***').slice(0, 300)}`
    if (status === 429) {
      const askedMs = retryAfterMsOf(Object.fromEntries(headers), this.#needs.clock.wallMs()) ?? BLOCKED_MS
      const retryAfterMs = Math.min(askedMs, BLOCKED_MS)
      return providerError(`${text}. All of a user's tokens share the rate limit, so check your other tools`, {
        retryAfterMs,
      })
    }
    if (!codes.isDisjointFrom(OUTDATED)) return providerError(text)
    if (status === 401 || status === 403 || status === 404 || codes.has(MALFORMED_TOKEN)) {
      this.#zone = undefined
      return providerError(`${text}. ${this.#tokenAdvice()}`)
    }
    if (status !== 400) return providerError(`${text}. Check Cloudflare's status page`)
    const advice = codes.has(QUOTA_EXCEEDED) ? '. Delete unused records, or choose a larger plan' : ''
    return providerError(text + advice, { isRefusal: true })
  }

  #tokenAdvice(): string {
    return `The secret must be an API token with the permissions Zone:Read and DNS:Edit for ${this.#name}, and any IP address filter must allow every coordinator`
  }
}

/** Returns undefined for anything but JSON, such as an error page. */
async function jsonOf({ body }: Response): Promise<unknown> {
  const { bytes, isCut } = await readStart(body ?? [], RESPONSE_BYTES_MAX)
  return isCut ? undefined : tryParseJson(bytes.toString())
}
