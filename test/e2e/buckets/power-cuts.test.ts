/* A real Garage whose disk loses power right after it has confirmed a write, while other writes are in flight. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { test, type TestContext } from 'node:test'
import { GARAGE, OLD_GARAGE } from '../../../scripts/parts.ts'
import { bucketSpec } from '../../../src/buckets/agent/bucket-spec.ts'
import { StoreDisk } from '../../../src/buckets/agent/durability/store-disk.ts'
import { WriteRelay } from '../../../src/buckets/agent/durability/write-relay.ts'
import { STORE_FILES } from '../../../src/buckets/contract/garage.ts'
import { systemClock } from '../../../src/platform/index.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { pick } from '../../support/generated-projects.ts'
import { PowerCutDisk } from '../../support/power-cut-disk.ts'
import { SEED } from '../../support/seed.ts'
import { isLeftOut } from '../support/left-out.ts'
import { bytesOf, GarageHost, putInParts, specOf } from '../support/lone-garage.ts'

const NAME = 'files'
const STORE_DISK = import.meta.resolve('../../../src/buckets/agent/durability/store-disk.ts')
const CLIENTS = 3
const ROUNDS = Number(process.env['P2P_TEST_ROUNDS'] ?? 1)
const WRITES = ['small upload', 'upload', 'multipart upload', 'copy', 'deletion', 'deletion of many'] as const
type Write = (typeof WRITES)[number]

const skip = isLeftOut('garage') || isLeftOut('old garage') || isLeftOut('loop devices')
const digestOf = (content: Buffer | undefined): string => (content ? hash('sha256', content) : 'absent')

class Bucket {
  /** What each key may contain. A write that was not confirmed may have happened or not. */
  readonly #allowed = new Map<string, string[]>()
  readonly #random = new SimulatedRandom(SEED)
  readonly #disk: PowerCutDisk
  readonly #host: GarageHost
  readonly #store: StoreDisk
  #relay: WriteRelay | undefined
  #isOn = true
  #count = 0

  constructor(t: TestContext, program: string) {
    this.#disk = new PowerCutDisk(t)
    this.#host = new GarageHost(t, this.#disk.path, program)
    this.#store = new StoreDisk(systemClock, join(this.#disk.path, NAME))
    t.after(() => this.#relay?.stop())
  }

  async create(): Promise<void> {
    await this.#host.serve(specOf(NAME))
    await this.#host.send(NAME, 'PUT', 'original', { body: bytesOf('original', 9_000) })
    await this.#store.syncAll()
  }

  async addRelay(): Promise<void> {
    const port = this.#host.portOf(NAME)
    this.#relay?.stop()
    this.#relay = new WriteRelay({ serverPort: () => port, sync: this.#store.syncIndex, onFailure: () => {} })
    await this.#relay.start()
    this.#host.redirect(NAME, this.#relay.port ?? 0)
  }

  /** Cuts the power as soon as a write of this kind is confirmed, and starts again. */
  async cutAfter(last: Write): Promise<void> {
    const others = Array.from({ length: CLIENTS - 1 }, async (_, client) => {
      while (this.#isOn) await this.#write(`${client}/${this.#anyNumber()}`, pick(this.#random, WRITES))
    })
    const key = `last/${this.#anyNumber()}`
    await this.#write(key, 'upload')
    await this.#write(key, last)

    PowerCutDisk.cut(this.#disk)
    this.#isOn = false
    await this.#host.remove(NAME)
    await Promise.all(others)

    this.#disk.switchOn()
    this.#isOn = true
    await this.#host.deploy(bucketSpec(specOf(NAME), 'node'))
  }

  /** Lists the keys whose last confirmed write is gone. */
  async lostKeys(): Promise<string[]> {
    using index = new DatabaseSync(join(this.#disk.path, NAME, 'garage/meta/db.sqlite'), { readOnly: true })
    assert.equal(index.prepare('PRAGMA integrity_check').get()?.['integrity_check'], 'ok')

    const listed = await this.#host.keys(NAME)
    const lost = []
    for (const [key, allowed] of this.#allowed) {
      const found = digestOf(listed.includes(key) ? (await this.#host.send(NAME, 'GET', key)).body : undefined)
      if (!allowed.includes(found)) lost.push(key)
      this.#allowed.set(key, [found])
    }
    return lost
  }

  #anyNumber(): number {
    return Math.floor(this.#random.float() * 4)
  }

  async #write(key: string, kind: Write): Promise<void> {
    const { content, send } = this.#request(key, kind)
    this.#allowed.set(key, [...(this.#allowed.get(key) ?? ['absent']), digestOf(content)])
    try {
      await send()
      this.#allowed.set(key, [digestOf(content)])
    } catch (error) {
      if (this.#isOn) throw error
    }
  }

  #request(key: string, kind: Write): { content?: Buffer; send: () => Promise<unknown> } {
    const host = this.#host
    const seed = String(this.#count++)
    switch (kind) {
      case 'small upload':
      case 'upload': {
        // Garage keeps small objects in its index, and others in blocks of 1 MiB.
        const body = bytesOf(seed, kind === 'upload' ? pick(this.#random, [20_000, 1_200_000]) : 100)
        return { content: body, send: () => host.send(NAME, 'PUT', key, { body }) }
      }
      case 'multipart upload': {
        const size = 10_000 + this.#count
        return { content: bytesOf(`${key}0`, size), send: () => putInParts(host, NAME, key, [size]) }
      }
      case 'copy': {
        const headers = { 'x-amz-copy-source': '/s3.app/original' }
        return { content: bytesOf('original', 9_000), send: () => host.send(NAME, 'PUT', key, { headers }) }
      }
      case 'deletion':
        return { send: () => host.send(NAME, 'DELETE', key) }
      case 'deletion of many': {
        const body = Buffer.from(`<Delete><Object><Key>${key}</Key></Object></Delete>`)
        return { send: () => host.send(NAME, 'POST', '', { query: { delete: '' }, body }) }
      }
    }
  }
}

for (const [version, program] of Object.entries({ pinned: GARAGE, earlier: OLD_GARAGE })) {
  test(`a power cut undoes no confirmed write of the ${version} Garage`, { skip }, async (t) => {
    const bucket = new Bucket(t, program)
    await bucket.create()

    for (let round = 0; round < ROUNDS; round++) {
      for (const last of WRITES) {
        await bucket.addRelay()
        await bucket.cutAfter(last)
        assert.deepEqual(await bucket.lostKeys(), [], `after a ${last}`)
      }
    }
  })
}

test("a node syncs a container's files although it may not read them", { skip }, (t) => {
  const disk = new PowerCutDisk(t)
  const meta = join(disk.path, STORE_FILES.meta)
  chmodSync(dirname(disk.path), 0o755)
  mkdirSync(meta, { recursive: true })

  for (const [file, folderMode, method] of [
    [STORE_FILES.key, 0o755, 'syncAll'],
    [STORE_FILES.folders, 0o700, 'syncAll'],
    [STORE_FILES.indexLog, 0o700, 'syncIndex'],
  ] as const) {
    chmodSync(meta, folderMode)
    writeFileSync(join(disk.path, file), 'contents', { mode: 0o600 })
    const script = `const { StoreDisk } = await import('${STORE_DISK}')
      process.setgid('nogroup'), process.setuid('nobody'), process.chdir('/')
      await new StoreDisk({}, process.argv[1]).${method}()`
    execFileSync(process.execPath, ['--conditions=source', '--input-type=module', '-e', script, disk.path])

    PowerCutDisk.cut(disk)
    disk.switchOn()
    assert.equal(readFileSync(join(disk.path, file), 'utf8'), 'contents')
  }
})

test('without the relay, the same cuts lose confirmed writes', { skip }, async (t) => {
  const bucket = new Bucket(t, GARAGE)
  await bucket.create()

  const lost = []
  for (const last of WRITES) {
    await bucket.cutAfter(last)
    lost.push(...(await bucket.lostKeys()))
  }
  assert.notDeepEqual(lost, [])
})
