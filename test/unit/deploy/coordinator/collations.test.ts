import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as settle } from 'node:timers/promises'
import type { ArtifactFacts } from '../../../../src/bundles/index.ts'
import type { Deployment, DeploymentStatus } from '../../../../src/deploy/contract/deployment.ts'
import { CollationWatch } from '../../../../src/databases/coordinator/collation-watch.ts'
import type { ServiceDataState } from '../../../../src/deploy/coordinator/data-directories.ts'
import { collationWarnings } from '../../../../src/databases/coordinator/database-checks.ts'

const DEPLOYMENT = { service: 'db', database: { kind: 'postgres', version: '17', form: 'container' } } as Deployment
const STALE = 'stale={"database": "app", "name": "default", "recorded": "2.36", "other": "2.41"}\n'

test('a mismatch is a problem until a server says that it has ended', async () => {
  let nowMs = 0
  let outputs: Record<string, string> = {}
  const copies = [
    { nodeId: 'a', role: 'primary', state: 'serving' },
    { nodeId: 'b', role: 'standby', state: 'streaming' },
  ]
  const watch = new CollationWatch({
    clock: { nowMs: () => nowMs },
    deployed: () => [{ deployment: DEPLOYMENT, replication: { copies } } as unknown as DeploymentStatus],
    ask: async (_service, nodeId) => outputs[nodeId] ?? assert.fail('no response'),
  })
  const after = async (next: typeof outputs) => {
    outputs = next
    nowMs += 20_000
    watch.findings()
    await settle()
    return watch.findings().map(({ severity, id }) => `${severity} ${id}`)
  }
  assert.deepEqual(await after({ a: '', b: '' }), [])
  assert.deepEqual(await after({ a: '', b: STALE }), ['warning collations/db/b'])
  assert.deepEqual(await after({ a: STALE, b: STALE }), ['error collations/db'])
  assert.match(watch.findings()[0]?.detail ?? '', /"default" had version 2\.36 and then 2\.41 in app/)
  assert.deepEqual(await after({ b: '' }), ['error collations/db'])
  assert.deepEqual(await after({ a: 'unchecked=617070\n', b: '' }), ['error collations/db'])
  assert.deepEqual(await after({ a: '', b: '' }), [])
  for (const expected of [[], [], ['info collations/db/a/unchecked']])
    assert.deepEqual(await after({ b: '' }), expected)
})

test('a plan warns if existing data may get another C library', () => {
  const artifact = (image: string, version = '', digest = image) =>
    ({
      manifest: { container: { image } },
      image: { layers: [{ digest }], program: { env: { PG_VERSION: version }, command: '' } },
    }) as unknown as ArtifactFacts
  const warning = (before: ArtifactFacts, next: ArtifactFacts, data = [{ nodeId: 'a' }]) =>
    collationWarnings(
      DEPLOYMENT,
      { plan: { data }, directories: [] } as unknown as ServiceDataState,
      before,
      next,
    ).join()
  const trixie = artifact('postgres:17', '17.6-1.pgdg13+1')
  const bookworm = artifact('pgvector/pgvector:pg17', '17.6-1.pgdg120+1')
  assert.match(warning(trixie, bookworm), /from Debian 13 to Debian 12.*p2p db reindex db/)
  assert.match(warning(artifact('postgres:17', '17.5-1.pgdg120+1', 'older'), trixie), /from Debian 12 to Debian 13/)
  assert.match(warning(trixie, artifact('postgres:17-alpine', '17.6')), /may have another C library/)
  assert.equal(warning(trixie, bookworm, []), '')
  assert.equal(warning(trixie, artifact('postgres:17', '17.7-1.pgdg13+1', 'newer')), '')
  assert.equal(warning(artifact('postgres:17-alpine'), artifact('postgres:17-alpine')), '')
  assert.equal(warning(bookworm, artifact('postgres:18', '18.1-1.pgdg13+1')), '')
  assert.equal(warning(artifact('redis:7'), artifact('redis:8')), '')
})

test('each node checks one server at a time, and does not wait for other nodes', async () => {
  const copies = [
    { nodeId: 'a', role: 'primary', state: 'serving' },
    { nodeId: 'b', role: 'standby', state: 'streaming' },
  ]
  const statuses = ['one', 'two'].map((service) => ({
    deployment: { ...DEPLOYMENT, service },
    replication: { copies },
  }))
  const asked = new Map<string, (output: string) => void>()
  const watch = new CollationWatch({
    clock: { nowMs: () => 0 },
    deployed: () => statuses as unknown as DeploymentStatus[],
    ask: (service, nodeId) => new Promise((resolve) => asked.set(`${service}/${nodeId}`, resolve)),
  })

  watch.findings()
  await settle()
  assert.deepEqual([...asked.keys()], ['one/a', 'one/b'])

  asked.get('one/b')?.('')
  await settle()
  assert.deepEqual([...asked.keys()], ['one/a', 'one/b', 'two/b'])
})
