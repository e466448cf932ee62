/*
 * Compares the latency of a commit through the leader's store (fenced and encrypted) with a bare put, on the same member of a three-member
 * etcd cluster. The two take turns, one request at a time.
 *
 *   node --conditions=source bench/etcd.ts [--rounds 7] [--commits 200]
 */
import './support/prepare.ts'
import { Agent, request } from 'node:http'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { put } from '../src/base/store/control-store.ts'
import { CLIENT_SOCKET } from '../src/storage/etcd/endpoint.ts'
import { readyKeyspace, Scope, stand, startMember } from '../test/e2e/support/etcd.ts'

/** Approximate size of the record for an issued certificate. */
const VALUE = Buffer.alloc(200, 'value ')

/** @returns the median latencies of each round */
export async function benchEtcd(options: {
  members: number
  rounds: number
  commits: number
}): Promise<{ storeMs: number; bareMs: number }[]> {
  await using scope = new Scope()
  const { client, directory } = await startMember(scope, 'member-1')
  for (let i = 2; i <= options.members; i++) await startMember(scope, `member-${i}`, client)
  const { store } = await (await stand(scope, await readyKeyspace(scope, client), 'member-1')).term()
  const agent = new Agent({ keepAlive: true })
  scope.after(() => agent.destroy())
  const barePut = (key: string): Promise<unknown> =>
    new Promise((resolve, reject) => {
      const target = { agent, socketPath: join(directory, CLIENT_SOCKET), method: 'POST', path: '/v3/kv/put' }
      request(target, (response) => {
        if (response.statusCode === 200) response.resume().once('end', resolve)
        else reject(new Error(`etcd responded with status ${response.statusCode}`))
      })
        .once('error', reject)
        .end(JSON.stringify({ key: btoa(key), value: VALUE.toString('base64') }))
    })
  const rounds = []
  for (let round = 0; round < options.rounds; round++) {
    const ofStore: number[] = []
    const bare: number[] = []
    for (let i = 0; i < options.commits; i++) {
      ofStore.push(await timed(() => put(store, `bench/${i}`, VALUE)))
      bare.push(await timed(() => barePut(`/bench/${i}`)))
    }
    rounds.push({ storeMs: median(ofStore), bareMs: median(bare) })
  }
  return rounds
}

async function timed(task: () => Promise<unknown>): Promise<number> {
  const startedMs = performance.now()
  await task()
  return performance.now() - startedMs
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] as number
}

function summary(values: readonly number[]): string {
  return `${median(values).toFixed(2)} (${Math.min(...values).toFixed(2)} to ${Math.max(...values).toFixed(2)})`
}

if (import.meta.main) {
  const { values } = parseArgs({
    options: { rounds: { type: 'string', default: '7' }, commits: { type: 'string', default: '200' } },
  })
  const rounds = await benchEtcd({ members: 3, rounds: Number(values.rounds), commits: Number(values.commits) })
  console.log(`commit through the store: ${summary(rounds.map(({ storeMs }) => storeMs))} ms`)
  console.log(`bare put: ${summary(rounds.map(({ bareMs }) => bareMs))} ms`)
  console.log(`ratio: ${summary(rounds.map(({ storeMs, bareMs }) => storeMs / bareMs))}, n=${rounds.length}`)
}
