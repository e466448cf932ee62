import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { ACCESS, exceedsSandbox, type RouteKey } from '../../../src/access/rights/access-table.ts'
import { AttemptLog } from '../../../src/pushes/coordinator/jobs/attempt-log.ts'
import { checkOut, type JobSandbox } from '../../../src/pushes/coordinator/jobs/check-out.ts'
import { parsePushResult } from '../../../src/pushes/coordinator/jobs/push-job.ts'
import { SimulatedClock } from '../../../src/testing/index.ts'

test('a result that is malformed, or chooses what only the leader may, is a failure', () => {
  const services = [{ service: 'shop-web', request: {} }]
  const resultWith = (extra: object): string =>
    JSON.stringify({ kind: 'request', file: 'own', warnings: [], places: [], request: { services, ...extra } })
  assert.equal(parsePushResult(resultWith({})).kind, 'request')

  const choices = [{ force: true }, { empty_volumes: true }, { preview: { project: 'blog', name: 'a' } }]
  for (const output of ['', 'null', 'hunter2', resultWith({}).repeat(2), ...choices.map(resultWith)]) {
    const result = parsePushResult(output)
    assert.equal(result.kind, 'failure', output)
    assert.doesNotMatch(JSON.stringify(result), /hunter2/)
  }
})

test("a sandbox's token can upload, but cannot plan or deploy", () => {
  const changes = (Object.keys(ACCESS) as RouteKey[]).filter((key) => !key.startsWith('GET '))
  const allowedFor = (name: string) =>
    changes.filter((key) => !exceedsSandbox(key, { kind: 'person', name, role: 'viewer', rights: 'deploy' }))

  const packing = [
    'POST /api/projects/{project}/database-form',
    'POST /api/projects/{project}/bucket-form',
    'POST /api/artifacts',
    'PUT /api/artifacts/{digest}',
  ]
  assert.deepEqual(allowedFor('push:shop'), packing)
  assert.deepEqual(allowedFor('ci'), changes)
})

test('a checkout reports the running commit as lacking only if its history proves that', async (t) => {
  const home = mkdtempSync(join(tmpdir(), 'p2p-checkout-'))
  t.after(() => rmSync(home, { recursive: true }))
  const git = (...args: string[]): string =>
    execFileSync('git', ['-c', 'user.name=Ada', '-c', 'user.email=ada@example.com', ...args], { cwd: home })
      .toString()
      .trim()

  git('init', '--quiet')
  const tree = git('write-tree')
  const commits = [git('commit-tree', tree, '-m', 'First')]
  const at = (index: number): string => commits[index] ?? assert.fail()
  for (let index = 0; index < 60; index++) commits.push(git('commit-tree', tree, '-p', at(index), '-m', 'Next'))
  const amended = git('commit-tree', tree, '-p', at(59), '-m', 'Amended', '-m', '[Skip CI]')

  // The script reads the local repository in place of the forge.
  const url = 'https://forge.example/shop'
  const run: JobSandbox['run'] = async ({ command: [file = '', ...args] }) => {
    const local = args.map((word) => (word === url ? `file://${home}` : word))
    const { status, stdout } = spawnSync(file, local, { cwd: mkdtempSync(join(home, 'job-')), encoding: 'utf8' })
    return { code: status, output: stdout, isTruncated: false }
  }
  const check = async (commit: string, runningCommit: string) => {
    const remote = { url, hostKeys: [] }
    const found = await checkOut(
      { home, run },
      { remote, commit, runningCommit, log: new AttemptLog(new SimulatedClock()) },
    )
    return found.kind === 'checkout' ? found : assert.fail(found.message)
  }

  const unknown = 'f'.repeat(40)
  for (const running of [at(60), at(59), at(30), at(2), unknown])
    assert.deepEqual((await check(at(60), running)).lacksCommits, [])
  assert.deepEqual((await check(at(58), at(60))).lacksCommits, [at(60)])
  assert.deepEqual((await check(at(3), unknown)).lacksCommits, [unknown])
  assert.deepEqual(await check(amended, at(60)), {
    kind: 'checkout',
    subject: 'Amended',
    hasSkipMarker: true,
    lacksCommits: [at(60)],
  })
})
