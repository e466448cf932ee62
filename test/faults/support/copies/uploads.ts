/* A project with a bucket, the clients that upload to it through every machine's gateway, and the objects that it has confirmed. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { type IncomingMessage, request } from 'node:http'
import { basename, dirname, join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { AwsV4Signer } from 'aws4fetch'
import { GARAGE } from '../../../../scripts/parts.ts'
import type { ApiDeploymentStatus } from '../../../../src/api/types.ts'
import { accessKeyIdOf } from '../../../../src/base/secrets/access-key-id.ts'
import { busyboxImage } from '../../../e2e/support/engine.ts'
import { eventually, p2pRunner } from '../../../e2e/support/node-process.ts'
import { SERVERS } from '../round-trip/database.ts'
import { write } from '../round-trip/deployment.ts'
import { type Machines, NODES } from './machines.ts'

export const INSTALLED_GARAGE = {
  folders: { garage: dirname(dirname(GARAGE)) },
  env: { PATH: `${SERVERS}/garage/bin` },
}

const UPLOAD_EVERY_MS = 1_000

export class Uploads {
  readonly service = 'shop-files'
  readonly confirmed: string[] = []
  /** The time, node and response of each upload that failed. */
  readonly failures: string[] = []
  secret = ''
  /** The host that takes the requests. */
  host = 'files.example'
  readonly #machines: Machines
  readonly #otherServices: object
  #keys: object = { bucket: 'private', copies: 1, hosts: ['files.example'], backup: false }
  #last = 0

  constructor(machines: Machines, otherServices: object = {}) {
    this.#otherServices = otherServices
    this.#machines = machines
  }

  async setSecret(secret: string): Promise<void> {
    await p2pRunner({ ...this.#machines.cli, input: secret })('secrets', 'set', 'shop/files.password')
    this.secret = secret
  }

  async deploy(changes: object): Promise<string> {
    if (this.secret === '') await this.setSecret('a1'.repeat(32))
    this.#keys = { ...this.#keys, ...changes }

    const file = { name: 'shop', services: { files: this.#keys, ...this.#otherServices } }
    write(join(this.#machines.cli.cwd, 'shop'), { 'p2p.yaml': JSON.stringify(file) })
    return this.#machines.run('deploy', 'shop', '--healthy-for', '1s')
  }

  async status(): Promise<ApiDeploymentStatus['bucket']> {
    return (await this.#machines.get<ApiDeploymentStatus>(`/api/deployments/${this.service}`))?.bucket
  }

  /** Waits until it tolerates a failure. */
  async whole(): Promise<void> {
    await this.#machines.leader()
    await eventually(
      () => this.status(),
      (status) => status?.copies.length === NODES.length && !status.problem,
    )
  }

  /** @returns the status, or 0 without a response */
  async upload(nodeId: string, timeoutMs = 3_000): Promise<number> {
    const key = `object-${++this.#last}`
    const { status, body } = await this.send(nodeId, 'PUT', `/${key}`, { body: contentOf(key), timeoutMs })
    if (status === 200) this.confirmed.push(key)
    else this.failures.push(`${new Date().toISOString()} ${nodeId} ${status} ${body.toString()}`)
    return status
  }

  async untilWritable(nodeIds = NODES): Promise<void> {
    for (const nodeId of nodeIds)
      await eventually(
        () => this.upload(nodeId),
        (status) => status === 200,
      )
  }

  /** Keeps a client busy on each machine during the work. @returns the statuses of the uploads that failed */
  async during(work: () => Promise<unknown>, timeoutMs?: number): Promise<number[]> {
    const statuses: number[] = []
    const done = new AbortController()
    const clients = NODES.map(async (nodeId) => {
      while (!done.signal.aborted) {
        statuses.push(await this.upload(nodeId, timeoutMs))
        await pause(UPLOAD_EVERY_MS)
      }
    })

    await work().finally(() => done.abort())
    await Promise.all(clients)
    return statuses.filter((status) => status !== 200)
  }

  /** Reads every confirmed object. An overloaded server may ask for a retry, but must never deny that it has one. */
  async check(nodeIds = NODES): Promise<void> {
    const keys = this.confirmed.slice().values()
    const readers = nodeIds.map(async (nodeId) => {
      for (const key of keys) {
        const { status, body } = await eventually(
          () => this.send(nodeId, 'GET', `/${key}`),
          (response) => response.status > 0 && response.status < 500,
        )
        assert.equal(status, 200, `${key} through ${nodeId}: ${body.toString()}`)
        assert.ok(body.equals(contentOf(key)), `${key} has other contents`)
      }
    })
    await Promise.all(readers)
  }

  async send(
    nodeId: string,
    method: string,
    path: string,
    { body, timeoutMs = 30_000, secret = this.secret }: { body?: Buffer; timeoutMs?: number; secret?: string } = {},
  ): Promise<{ status: number; body: Buffer }> {
    const key = { accessKeyId: accessKeyIdOf(secret), secretAccessKey: secret }
    const url = `http://${this.host}/s3.app${path}`
    const signed = await new AwsV4Signer({ ...key, url, method, service: 's3', region: 'auto' }).sign()

    const options = {
      host: this.#machines.hostOf(nodeId).controlAddress,
      path: signed.url.pathname + signed.url.search,
      method,
      headers: { ...Object.fromEntries(signed.headers), host: signed.url.host },
      agent: false,
      signal: AbortSignal.timeout(timeoutMs),
    }
    try {
      const response = await new Promise<IncomingMessage>((resolve, reject) => {
        request(options, resolve).on('error', reject).end(body)
      })
      return { status: response.statusCode ?? 0, body: await buffer(response) }
    } catch (error) {
      return { status: 0, body: Buffer.from(String(error)) }
    }
  }
}

/** Garage keeps small objects in its index, and others in blocks of 1 MiB. */
function contentOf(key: string): Buffer {
  const outputLength = key.endsWith('01') ? 1_500_000 : key.endsWith('0') ? 100 : 20_000
  return createHash('shake256', { outputLength }).update(key).digest()
}

/** Like the official image, it runs `/garage server` as root. That program is static, and this one needs its libraries. */
export function garageImage(program = GARAGE): ReturnType<typeof busyboxImage> {
  const libraries = execFileSync('ldd', [program], { encoding: 'utf8' }).match(/\/\S+/g) ?? []
  const files = libraries.map((path) => ({ name: `lib64/${basename(path)}`, content: readFileSync(path) }))
  const config = { Cmd: ['/garage', 'server'], Env: ['LD_LIBRARY_PATH=/lib64', 'RUST_LOG=garage=info'] }
  return busyboxImage(config, [{ name: 'garage', content: readFileSync(program) }, { name: 'lib64/' }, ...files])
}
