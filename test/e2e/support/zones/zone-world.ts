import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import type { MemberStatus } from '../../../../src/base/cluster/member.ts'
import type { Clock } from '../../../../src/base/time.ts'
import type { ZonePlan, ZoneSettings } from '../../../../src/gateway/contract/zones.ts'
import { ClusterZones } from '../../../../src/gateway/coordinator/zones/cluster-zones.ts'
import { systemRandom as random } from '../../../../src/platform/index.ts'
import { createRecovery } from '../../../../src/storage/index.ts'
import { formatHostPort } from '../../../../src/transport/index.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { MemberTable } from '../../../support/member-table.ts'
import { MemoryStore } from '../../../support/memory-store.ts'
import { RecordingLogger } from '../../../support/recording-logger.ts'
import type { Cleanup } from '../node-process.ts'
import { CloudflareMock } from './cloudflare-mock.ts'
import { startDnsServer, type TestZone, ZONE } from './dns-servers.ts'

export const PROVIDERS = ['knot', 'bind', 'cloudflare'] as const
export const ADDRESSES = ['203.0.113.1', '203.0.113.2', '203.0.113.3']

/** What happens to a request. With `lose`, the provider performs it, but its response is lost. */
export type Fate = 'pass' | 'refuse' | 'lose' | 'hang'

/** A leader's zones in virtual time, with the gateways a, b and c, and a provider behind a link that can fail. */
export class ZoneWorld {
  readonly clock = new ManualClock()
  readonly log = new RecordingLogger()
  readonly store = new MemoryStore()
  readonly members = new MemberTable('a')
  readonly gateways = new Map(['a', 'b', 'c'].map((id, index) => [id, ADDRESSES.slice(index, index + 1)]))
  readonly drained = new Set<string>()
  hostnames: readonly string[] = [`www.${ZONE}`]
  readonly previews = new Set<string>()
  readonly buckets = new Set<string>()
  cluster = 'p2p-first'
  secret = ''
  fateOf: (isWrite: boolean) => Fate | Promise<Fate> = () => 'pass'
  provider!: TestZone
  zones!: ClusterZones
  #port = 0

  async start(t: Cleanup, provider: (typeof PROVIDERS)[number] | TestZone): Promise<this> {
    if (provider === 'cloudflare') this.provider = await new CloudflareMock(this.clock).start(t)
    else this.provider = typeof provider === 'string' ? await startDnsServer(t, provider) : provider
    this.secret = this.provider.secret
    for (const id of this.gateways.keys()) this.setStatus(id, 'alive')
    await this.#openLink(t)
    await this.elect()
    t.after(() => this.zones.stop())
    return this
  }

  /** Replaces the leader with one that knows only what is stored. */
  async elect(): Promise<void> {
    await this.zones?.stop()
    const { log, store } = this
    const clock: Clock = {
      nowMs: () => this.clock.nowMs(),
      // Real servers check the time of a signature.
      wallMs: () => (this.provider instanceof CloudflareMock ? this.clock.wallMs() : Date.now()),
      after: (delayMs, fn) => this.clock.after(delayMs, fn),
      every: () => ({ cancel() {} }),
    }
    this.zones = new ClusterZones(
      {
        clock,
        random,
        log,
        store,
        recovery: createRecovery({ store, clock, log }),
        secrets: { value: (name) => (name === 'dns/key' ? this.secret : undefined), usersOf: () => [] },
        hostnames: () => this.hostnames,
        isPreviewHost: (name) => this.previews.has(name),
        isBucketHost: (name) => this.buckets.has(name),
        gateways: () =>
          [...this.gateways.keys()].map((nodeId) => {
            const member = this.members.get(nodeId)
            const state = member?.status === 'alive' ? 'running' : 'away'
            return { nodeId, member, state, isDrained: this.drained.has(nodeId), isBehindProxy: false }
          }),
        onChange() {},
      },
      this.cluster,
    )
    await this.zones.start()
  }

  setStatus(id: string, status: MemberStatus): void {
    this.members.set(id, { addresses: (this.gateways.get(id) ?? []).map((each) => formatHostPort(each, 8001)) }, status)
  }

  async connect(settings: Partial<ZoneSettings> = {}, isDryRun = false): Promise<ZonePlan> {
    const plan = await this.zones.add(ZONE, { ...this.provider.settings(this.#port), ...settings }, isDryRun)
    await this.run(5)
    return plan
  }

  async run(seconds: number): Promise<void> {
    for (let left = seconds; left > 0; left--) {
      this.clock.advance(1_000)
      await this.zones.tick()
    }
  }

  async resolve(label = 'www'): Promise<string[]> {
    return valuesOf(await this.provider.records(), `${label}.${ZONE}`)
  }

  async #openLink(t: Cleanup): Promise<void> {
    const server = createServer((client) => {
      const forward = async (first: Buffer): Promise<void> => {
        const isWrite = this.provider instanceof CloudflareMock ? first.toString().startsWith('POST') : first[4] !== 0
        const fate = await this.fateOf(isWrite)
        if (fate === 'hang') return void client.resume()
        if (fate === 'refuse') return void client.resetAndDestroy()
        const upstream = connect(this.provider.port, '127.0.0.1').on('error', () => client.destroy())
        upstream.write(first)
        client.once('close', () => upstream.destroy()).pipe(upstream)
        if (fate === 'lose') upstream.once('data', () => client.destroy())
        else upstream.pipe(client)
      }
      client
        .unref()
        .on('error', () => {})
        .once('data', (first: Buffer) => {
          client.pause()
          void forward(first)
        })
    }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    t.after(() => void server.close())
    this.#port = (server.address() as AddressInfo).port
  }
}

/** Returns a name's addresses, or its CNAME's target. */
export function valuesOf(records: readonly string[], name: string): string[] {
  return records
    .map((line) => line.split(' '))
    .flatMap(([owner, type = '', value = '']) => (owner === name && ['A', 'AAAA', 'CNAME'].includes(type) ? value : []))
    .sort()
}

/** Counts the requests to Cloudflare in each of four periods of five minutes, with 200 hosts. */
export async function countRequests(t: Cleanup): Promise<{ what: string; requests: number; records: number }[]> {
  const world = await new ZoneWorld().start(t, 'cloudflare')
  const mock = world.provider as CloudflareMock
  world.hostnames = Array.from({ length: 200 }, (_, index) => `site-${index}.${ZONE}`)
  const periods = {
    connecting: () => world.connect(),
    idle: async () => {},
    'losing the leader': () => {
      world.setStatus('a', 'dead')
      return world.elect()
    },
    'its return': async () => world.setStatus('a', 'alive'),
  }
  const counts = []
  for (const [what, begin] of Object.entries(periods)) {
    const before = mock.requests.length
    await begin()
    await world.run(300)
    counts.push({
      what,
      requests: mock.requests.length - before,
      records: mock.rows.filter(({ type }) => type === 'A').length,
    })
  }
  return counts
}
