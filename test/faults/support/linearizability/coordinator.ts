/* One coordinator of the linearizability check: an etcd member, the election, and a control plane that serves registers. */
import { once } from 'node:events'
import { type ControlStore, type Entry, put } from '../../../../src/base/store/control-store.ts'
import { codeOf } from '../../../../src/base/errors.ts'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { SerialQueue } from '../../../../src/base/async/serial-queue.ts'
import { systemClock, systemFiles, systemRandom } from '../../../../src/platform/index.ts'
import { Election, type EtcdClient, EtcdMember, type EtcdTerm } from '../../../../src/storage/etcd/index.ts'

const needs = { files: systemFiles, clock: systemClock, random: systemRandom, log: silentLogger }

export interface Setup {
  nodeId: string
  directory: string
  cluster: string
  dataKey: string
  isFenced: boolean
}

export interface Request {
  id: number
  key: string
  /** Without it, the request is a read. */
  write?: { from: string; value: string }
}

/** A compare-and-set that finds another value counts as a read of that value. */
export type Outcome = { type: 'read'; value: string } | { type: 'written' | 'rejected' | 'unknown' }

type Serve = (request: Request) => Promise<Outcome>

const textOf = (entry: Entry | undefined): string => Buffer.from(entry?.value ?? []).toString()

/** Serves as most tables of the control plane do: loads once, decides in memory and writes unconditionally. Only fencing makes this safe. */
async function cachedRegisters(store: ControlStore): Promise<Serve> {
  const values = new Map((await store.range('cached/')).map((entry) => [entry.key, textOf(entry)]))
  const queue = new SerialQueue()
  return ({ key, write }) =>
    queue.run(async () => {
      const value = values.get(key) ?? ''
      if (write?.from !== value) {
        await store.transact({ operations: [] })
        return { type: 'read', value }
      }
      await put(store, key, Buffer.from(write.value))
      values.set(key, write.value)
      return { type: 'written' }
    })
}

/** Serves concurrently, with reads and comparisons in the store. */
async function storedRegister(store: ControlStore, { key, write }: Request): Promise<Outcome> {
  const entry = await store.get(key)
  if (write?.from !== textOf(entry)) return { type: 'read', value: textOf(entry) }
  const { succeeded } = await store.transact({
    compares: [{ key, revision: entry?.revision ?? 0 }],
    operations: [{ type: 'put', key, value: Buffer.from(write.value) }],
  })
  return { type: succeeded ? 'written' : 'rejected' }
}

/** Removes the comparison with the leader key from the store's transactions, which are the only ones with a failure branch. */
function withoutFencing(client: EtcdClient): EtcdClient {
  return {
    isExternal: client.isExternal,
    call(method, body: { compare?: object[]; failure?: object[] }, options) {
      return client.call(method, body.failure ? { ...body, compare: body.compare?.slice(1) } : body, options)
    },
    stream: (method, body, signal) => client.stream(method, body, signal),
    metrics: () => client.metrics(),
    ping: (...args) => client.ping(...args),
    close: () => client.close(),
  }
}

async function main({ nodeId, directory, cluster, dataKey, isFenced }: Setup): Promise<void> {
  let serve: Serve | undefined
  const lead = async ({ store, signal }: EtcdTerm): Promise<void> => {
    const ended = once(signal, 'abort')
    const cached = await cachedRegisters(store)
    serve = (request) => (request.key.startsWith('cached/') ? cached(request) : storedRegister(store, request))
    await ended
    serve = undefined
  }
  const respond = async (request: Request): Promise<void> => {
    const outcome = await serve?.(request).catch((error: unknown): Outcome => {
      return { type: codeOf(error) === 'P2P_STORAGE_OUTCOME_UNKNOWN' ? 'unknown' : 'rejected' }
    })
    process.send?.({ id: request.id, outcome: outcome ?? { type: 'rejected' } })
  }
  process.on('message', (request: Request) => void respond(request))
  const member = new EtcdMember(needs, { directory })
  const client = isFenced ? member.client : withoutFencing(member.client)
  const election = new Election(needs, { client, cluster, dataKey: Buffer.from(dataKey, 'hex') }, { nodeId, lead })
  const { signal } = new AbortController()
  await member.start(signal)
  await election.start()
}

await main(JSON.parse(process.env['SETUP'] ?? '') as Setup)
