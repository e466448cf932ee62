/* Real Garage servers without a node, and a client whose signatures come from aws4fetch. */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { createHash, hash } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { type IncomingMessage, request } from 'node:http'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { AwsV4Signer } from 'aws4fetch'
import { GARAGE, OLD_GARAGE } from '../../../scripts/parts.ts'
import { accessKeyIdOf } from '../../../src/base/secrets/access-key-id.ts'
import { BUCKET_SECRETS } from '../../../src/base/services/buckets.ts'
import { adminTokenOf, bucketSpec } from '../../../src/buckets/agent/bucket-spec.ts'
import { GarageAdmin } from '../../../src/buckets/agent/garage-admin.ts'
import { startAlone } from '../../../src/buckets/agent/garage-layout.ts'
import { setUpBucket } from '../../../src/buckets/agent/set-up-bucket.ts'
import { bucketManifest } from '../../../src/buckets/coordinator/bucket-manifest.ts'
import type { ServiceSpec, ServiceState } from '../../../src/runtime/index.ts'
import { freePort } from '../../support/free-port.ts'
import { type Cleanup, eventually } from './node-process.ts'

const SECRET = 'a1'.repeat(32)

interface Server {
  child: ChildProcess
  ports: Record<string, number>
  spec: ServiceSpec
  program: string
}

export function specOf(name: string, quotaMb?: number): ServiceSpec {
  const manifest = bucketManifest({ access: 'private', ...(quotaMb && { quotaMb }) }, 'program')
  const secrets: ServiceSpec['secrets'] = { [BUCKET_SECRETS.admin]: 'admin', [BUCKET_SECRETS.key]: SECRET }
  return { name, manifest, secrets } as ServiceSpec
}

/** Stands in for a node's `ServiceHost`. Each server keeps its data in the folder with its name. */
export class GarageHost {
  readonly #root: string
  readonly #program: string
  readonly #servers = new Map<string, Server>()
  /** A server keeps its ports, because a test has only a hundred. */
  readonly #ports = new Map<string, Record<string, number>>()

  constructor(cleanup: Cleanup, root: string, program = GARAGE) {
    this.#root = root
    this.#program = program
    cleanup.after(() => Promise.all([...this.#servers.keys()].map((name) => this.remove(name))))
  }

  /** Starts a bucket with one copy, as a node would. */
  async serve(plain: ServiceSpec): Promise<void> {
    const spec = bucketSpec(plain, 'node')
    await this.deploy(spec)
    await startAlone(this.adminOf(spec.name))
    await setUpBucket(this.adminOf(spec.name), spec, true)
  }

  deploy(spec: ServiceSpec): Promise<void> {
    return this.start(spec, this.#program)
  }

  async start(spec: ServiceSpec, program: string): Promise<void> {
    const data = join(this.#root, spec.name)
    const own = this.#ports.get(spec.name) ?? { s3: await freePort(), rpc: await freePort(), admin: await freePort() }
    this.#ports.set(spec.name, own)
    const ports = { ...own }
    const text = (spec.manifest.exec?.files?.['garage.toml'] ?? '')
      .replaceAll('{data}', data)
      .replace(/\{(?:port|secret):(.+?)\}/g, (_, name: string) => String(ports[name] ?? spec.secrets[name]))
    mkdirSync(data, { recursive: true })
    writeFileSync(`${data}.toml`, text)

    const child = spawn(program, ['-c', `${data}.toml`, 'server'], { stdio: 'ignore' })
    this.#servers.set(spec.name, { child, ports, spec, program })
    const admin = this.adminOf(spec.name)
    await eventually(() => admin.health().catch(() => undefined), Boolean)
  }

  /** Sends the requests for a server to another port, until it restarts. */
  redirect(name: string, port: number): void {
    Object.assign(this.#servers.get(name)?.ports ?? {}, { s3: port })
  }

  async remove(name: string): Promise<void> {
    const { child } = this.#servers.get(name) ?? {}
    this.#servers.delete(name)
    if (child?.kill('SIGKILL')) await once(child, 'exit')
  }

  /** It has no gossip record to leave a server out of. */
  setHidden(): void {}

  stateOf(service: string): ServiceState | undefined {
    return this.states().find(({ name }) => name === service)
  }

  states(): ServiceState[] {
    const states = [...this.#servers].map(([name, { ports }]) => ({ name, instances: [{ state: 'running', ports }] }))
    return states as unknown as ServiceState[]
  }

  pidOf(name: string): number {
    return this.#servers.get(name)?.child.pid ?? assert.fail(`${name} is not running`)
  }

  portOf(name: string, port = 's3'): number {
    return this.#servers.get(name)?.ports[port] ?? assert.fail(`${name} is not running`)
  }

  /** Sends a presigned request, which must succeed. Garage takes `x-amz-` parameters for headers. */
  async send(
    name: string,
    method: string,
    key: string,
    { query = {}, headers = {}, body }: { query?: object; headers?: Record<string, string>; body?: Buffer } = {},
  ): Promise<{ headers: IncomingMessage['headers']; body: Buffer }> {
    const port = this.portOf(name)
    const url = `http://127.0.0.1:${port}/?${new URLSearchParams({ ...query }).toString()}`
    const credentials = { accessKeyId: accessKeyIdOf(SECRET), secretAccessKey: SECRET }
    const signed = Object.fromEntries(Object.entries(headers).filter(([header]) => header.startsWith('x-amz-')))
    const signer = new AwsV4Signer({
      ...credentials,
      url,
      method,
      headers: signed,
      service: 's3',
      region: 'auto',
      signQuery: true,
    })
    const escaped = encodeURIComponent(key).replace(
      /[!'()*]/g,
      (sign) => `%${sign.charCodeAt(0).toString(16).toUpperCase()}`,
    )
    // Garage 2.2 expects the path to be signed as it is sent.
    const isOld = this.#servers.get(name)?.program === OLD_GARAGE
    signer.encodedPath = `/s3.app/${isOld ? escaped : escaped.replaceAll('%2F', '/')}`
    const path = `/s3.app/${escaped}${(await signer.sign()).url.search}`

    const outgoing = request({ host: '127.0.0.1', port, method, path, headers, agent: false }).end(body)
    const [response] = (await once(outgoing, 'response')) as [IncomingMessage]
    const received = await buffer(response)
    assert.ok(Number(response.statusCode) < 300, `${method} ${key}: ${received.toString('utf8', 0, 500)}`)
    return { headers: response.headers, body: received }
  }

  async keys(name: string): Promise<string[]> {
    const { body } = await this.send(name, 'GET', '', { query: { 'encoding-type': 'url' } })
    assert.match(body.toString(), /<IsTruncated>false/)
    return [...body.toString().matchAll(/<Key>(.*?)</g)].map(([, key = '']) => decodeURIComponent(key))
  }

  adminOf(name: string): GarageAdmin {
    const { spec } = this.#servers.get(name) ?? assert.fail(`${name} is not running`)
    return new GarageAdmin(this.portOf(name, 'admin'), adminTokenOf(spec), new AbortController().signal)
  }
}

export function bytesOf(seed: string, outputLength: number): Buffer {
  return createHash('shake256', { outputLength }).update(seed).digest()
}

export async function putInParts(
  host: GarageHost,
  name: string,
  key: string,
  sizes: readonly number[],
  isCompleted = true,
): Promise<{ complete(): Promise<unknown> }> {
  const begun = await host.send(name, 'POST', key, { query: { uploads: '' }, headers: { expires: '0' } })
  const uploadId = /<UploadId>(\w+)/.exec(begun.body.toString())?.[1]

  let list = ''
  for (const [index, size] of sizes.entries()) {
    const query = { uploadId, partNumber: 2 * index + 1 }
    const { headers } = await host.send(name, 'PUT', key, { query, body: bytesOf(key + index, size) })
    list += `<Part><PartNumber>${query.partNumber}</PartNumber><ETag>${headers.etag}</ETag></Part>`
  }

  const body = Buffer.from(`<CompleteMultipartUpload>${list}</CompleteMultipartUpload>`)
  const complete = () => host.send(name, 'POST', key, { query: { uploadId }, body })
  if (isCompleted) await complete()
  return { complete }
}

/** Returns everything that a client can see of a bucket, apart from the times. */
export async function contentsOf(host: GarageHost, name: string): Promise<object[]> {
  const objects = []
  for (const key of await host.keys(name)) {
    const { headers, body } = await host.send(name, 'GET', key)
    objects.push({ key, ...headers, date: '', 'last-modified': '', digest: hash('sha256', body) })
  }
  return objects
}
