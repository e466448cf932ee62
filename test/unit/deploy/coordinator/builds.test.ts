import assert from 'node:assert/strict'
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { toCamelCase } from '../../../../src/base/field-names.ts'
import { type BuildNeeds, runBuild } from '../../../../src/deploy/agent/builds/run-build.ts'
import { OutputTail } from '../../../../src/deploy/agent/output-tail.ts'
import { BUILD_OUTPUT, type BuildJob } from '../../../../src/deploy/contract/build.ts'
import { builderProblem, chooseBuilder } from '../../../../src/deploy/coordinator/builds/plan-build.ts'
import type { PlanNode, ServicePlan } from '../../../../src/deploy/plan/index.ts'
import { systemClock as clock } from '../../../../src/platform/index.ts'
import { buildVariables } from '../../../../src/deploy/coordinator/builds/build-variables.ts'

function node(nodeId: string, more: Partial<PlanNode> = {}): PlanNode {
  const role = nodeId === 'leader' ? 'coordinator' : 'worker'
  const capacity = { cpus: 1, memoryBytes: 1 }
  return {
    nodeId,
    role,
    labels: {},
    capacity,
    features: ['builds'],
    status: 'alive',
    awayForMs: 0,
    isDraining: false,
    ...more,
  }
}

test('a build goes to a current worker without data, unless its labels say otherwise', () => {
  const nodes = [
    node('leader'),
    node('old', { features: [] }),
    node('database'),
    node('away', { status: 'dead' }),
    node('free'),
  ]
  const plans = [{ data: [{ nodeId: 'database' }] }] as unknown as ServicePlan[]
  const choose = (labels: Record<string, string>) => chooseBuilder(nodes, plans, { labels, cache: '' })
  assert.deepEqual([choose({}), choose({ node: 'database' }), choose({ node: 'old' })], ['free', 'database', undefined])
  assert.equal(builderProblem(nodes, {}), undefined)
  assert.match(builderProblem(nodes, { node: 'old' }) ?? '', /^old runs an earlier release.*run p2p upgrade$/)
  assert.match(builderProblem(nodes, { size: 'large' }) ?? '', /labels size=large: correct "build\.label"/)
  const image = { image: { args: {}, labels: {} } }
  assert.match(builderProblem(nodes, {}, image) ?? '', /^leader runs .* does not support building a Dockerfile/)
  assert.match(builderProblem([node('leader', { features: [] }), node('free')], {}) ?? '', /^leader runs an earlier/)
})

test("a build's arguments keep their names on the way through the API", () => {
  const image = { args: { http_proxy: 'a', NODE_ENV: 'b' }, labels: {} }
  assert.deepEqual(toCamelCase({ image }), { image })
})

test('a build is stopped before the disk is full, and its files are removed', async (t) => {
  const root = mkdtempSync(join(tmpdir(), 'p2p-builds-'))
  t.after(() => rmSync(root, { recursive: true, force: true }))
  const directory = join(root, 'builds/shop')
  const needs = {
    clock,
    disk: async () => ({ totalBytes: 1e12, freeBytes: existsSync(directory) ? 1e8 : 1e11 }),
    fetchBundle: (_digest: string, signal: AbortSignal) =>
      new Promise<void>((_resolve, reject) => signal.addEventListener('abort', () => reject(signal.reason))),
  } as unknown as BuildNeeds
  const job = { folder: '', secrets: {}, timeoutMs: 60_000 } as BuildJob
  const place = { directory, log: new OutputTail(clock, BUILD_OUTPUT, () => {}), cancelled: t.signal }
  await assert.rejects(runBuild(needs, job, place), /the disk is almost full .*Free up space/)
  assert.ok(!existsSync(directory))
})

test('a build gets stand-ins for databases, and no other placeholder or secret', () => {
  const own = {
    env: { TITLE: 'a', MODE: 'run', DB_PORT: '{uses:db.port}', API: 'http://{uses:api}', FILES: '{volume:files}' },
    uses: { db: 'shop-db:sql', api: 'shop-api:http' },
    secrets: { KEY: 'shop/key', TOKEN: 'shop/token', 'db.password': 'shop/db.password' },
  }
  const manifest = {
    env: { URL: 'mysql://{secret:db.user}:{secret:db.password|url}@{uses:db}/app', MIXED: '{secret:KEY}@{uses:db}' },
  }
  const build = { env: { MODE: 'build' }, secrets: { TOKEN: 'shop/token' } }
  const { env, differences } = buildVariables(own, manifest, build, (service) => service === 'shop-db')
  assert.deepEqual(env, {
    DB_PORT: '1',
    MODE: 'build',
    TITLE: 'a',
    URL: 'mysql://none:none@no-database-during-build.invalid:1/app',
  })
  assert.match(differences.join('\n'), /did not get API, FILES, KEY, MIXED\..*\n.*stand-in for DB_PORT, URL\./)
  assert.deepEqual(buildVariables(own, manifest, { image: { args: {}, labels: {} } }, () => true).env, {})
})
