import { once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import { z } from 'zod'
import { cutReason } from '../../base/text/cut-text.ts'
import { readStart } from '../../platform/os/index.ts'

const RESPONSE_BYTES_MAX = 4 * 2 ** 20
const TIMEOUT_MS = 20_000

const CLUSTER = z.object({
  layoutVersion: z.int(),
  nodes: z.array(
    z.object({
      id: z.string(),
      isUp: z.boolean(),
      role: z.object({ tags: z.array(z.string()) }).nullish(),
      draining: z.boolean(),
    }),
  ),
})
const BUCKET_INFO = z.object({
  id: z.string(),
  websiteAccess: z.boolean(),
  keys: z.array(z.object({ accessKeyId: z.string(), name: z.string() })),
  objects: z.int(),
  bytes: z.int(),
  unfinishedUploads: z.int(),
  quotas: z.object({ maxSize: z.int().nullish() }),
})

export type GarageCluster = z.infer<typeof CLUSTER>
export type GarageBucket = z.infer<typeof BUCKET_INFO>

interface AdminCall {
  /** Makes the request a POST. */
  body?: unknown
  /** An error status that only makes the result undefined. */
  tolerated?: number
}

/** Calls the admin API of a Garage server on this node. Each call costs the server a password hash, except for {@link health}. */
export class GarageAdmin {
  readonly port: number
  readonly #token: string
  readonly #signal: AbortSignal

  constructor(port: number, token: string, signal: AbortSignal) {
    this.port = port
    this.#token = token
    this.#signal = signal
  }

  /** Says whether all servers are connected, or enough of them. It says nothing about the data that they have. */
  async health(): Promise<'whole' | 'degraded' | 'unavailable'> {
    const { status, text } = await this.#send('/health')
    if (status !== 200) return 'unavailable'
    return text.includes('fully operational') ? 'whole' : 'degraded'
  }

  /** Returns them in Prometheus's format, or nothing if the server does not offer them. */
  async metrics(): Promise<string> {
    const { status, text } = await this.#send('/metrics')
    return status === 200 ? text : ''
  }

  async cluster(): Promise<GarageCluster> {
    return CLUSTER.parse(await this.call('GetClusterStatus'))
  }

  /** @returns whether the server is now connected to the other one */
  async connect(serverId: string, address: string): Promise<boolean> {
    const results = await this.call('ConnectClusterNodes', { body: [`${serverId}@${address}`] })
    return z.tuple([z.object({ success: z.boolean() })]).parse(results)[0].success
  }

  /** Asks a majority of the servers, which also brings this one's record of the bucket up to date. */
  async bucket(name: string): Promise<GarageBucket | undefined> {
    return BUCKET_INFO.optional().parse(await this.call(`GetBucketInfo?globalAlias=${name}`, { tolerated: 404 }))
  }

  /** Makes a call that concerns one server. @param server its ID, or `self` */
  async callOn<Result>(server: string, name: string, schema: z.ZodType<Result>, body?: unknown): Promise<Result> {
    const results = z.object({ success: z.record(z.string(), schema), error: z.record(z.string(), z.string()) })
    const { success, error } = results.parse(await this.call(`${name}?node=${server}`, { body }))

    const [entry] = Object.entries(success)
    if (!entry) throw new Error(`Garage failed at ${name}: ${cutReason(Object.values(error).join())}`)
    return entry[1]
  }

  /** @param endpoint such as `GetKeyInfo?id=GK1` @throws {Error} with Garage's message */
  async call(endpoint: string, { body, tolerated }: AdminCall = {}): Promise<unknown> {
    const { status, text } = await this.#send(`/v2/${endpoint}`, body)
    if (status === tolerated) return undefined
    if (status < 300) return JSON.parse(text || 'null')

    const message = /"message":\s*"(.*)"/.exec(text)?.[1] ?? `status ${status}`
    throw new Error(`Garage failed at ${endpoint.replace(/\?.*/s, '')}: ${cutReason(message)}`)
  }

  async #send(path: string, body?: unknown): Promise<{ status: number; text: string }> {
    const outgoing = request({
      host: '127.0.0.1',
      port: this.port,
      path,
      method: body === undefined ? 'GET' : 'POST',
      headers: { authorization: `Bearer ${this.#token}` },
      agent: false,
      timeout: TIMEOUT_MS,
      signal: this.#signal,
    })
    outgoing.on('timeout', () => outgoing.destroy(new Error(`Garage did not respond within ${TIMEOUT_MS / 1_000} s`)))
    // Once the response has begun, it reports any error too.
    outgoing.on('error', () => {})
    outgoing.end(JSON.stringify(body))
    const [response] = (await once(outgoing, 'response')) as [IncomingMessage]

    const { bytes, isCut } = await readStart(response, RESPONSE_BYTES_MAX)
    if (isCut) throw new Error(`Garage's response to ${path} is too large`)
    return { status: response.statusCode ?? 0, text: bytes.toString() }
  }
}
