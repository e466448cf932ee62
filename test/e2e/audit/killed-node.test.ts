import assert from 'node:assert/strict'
import { test } from 'node:test'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { send } from '../support/deployments.ts'
import { callMethod, getJson, type NodeApi, signIn } from '../support/node-api.ts'
import { eventually, makeHome } from '../support/node-process.ts'

const TILL = `import { defineService, method } from 'p2p-core/service'
export default defineService({
  name: 'till', version: '1.0.0', description: '',
  methods: { ring: method({ description: '', public: true, handler: (_, { traceId }) => traceId }) },
})`

interface Listed {
  seq: number
  phase: string
  outcome?: string
  trace_id?: string
}

async function recordsOf(api: NodeApi, query = ''): Promise<Listed[]> {
  const { records } = await getJson<{ records: Listed[] }>(api, `/api/audit?limit=1000${query}`)
  const last = records.at(-1)
  return last ? [...records, ...(await recordsOf(api, `&before=${last.seq}`))] : []
}

test('a node that is killed among concurrent calls has both records of every call that it has answered', async (t) => {
  const home = makeHome(t)
  await writeFolder(home.directory, { 'dist/services/till/main.ts': TILL })
  const cluster = await startCluster(t, home, { workers: {}, config: { rate_limit_enabled: false } })
  const connect = async () => ({ url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) })
  const answered: unknown[] = []
  let node = cluster.coordinator

  for (const callers of [1, 32]) {
    const api = await connect()
    const ring = () => callMethod(api, { method: 'till/ring', timeoutMs: 60_000 })
    await eventually(
      () => ring().catch(() => undefined),
      (traceId) => traceId !== undefined,
    )

    const goal = answered.length + 10 * callers
    const caller = async (): Promise<void> => {
      while (answered.push(await ring()) < goal);
      node.kill('SIGKILL')
    }
    await Promise.allSettled(Array.from({ length: callers }, caller))
    assert.ok(answered.length >= goal)

    await node.exited
    node = cluster.launch('coordinator-1')
    await node.ready()
  }

  const api = await connect()
  const found = new Set((await recordsOf(api)).map((it) => `${it.outcome ?? it.phase} ${it.trace_id}`))
  const expected = answered.flatMap((traceId) => [`intent ${String(traceId)}`, `succeeded ${String(traceId)}`])
  assert.deepEqual(
    expected.filter((record) => !found.has(record)),
    [],
  )
  assert.deepEqual((await send<{ problems: unknown[] }>(api, 'POST', '/api/audit/verify')).problems, [])
})
