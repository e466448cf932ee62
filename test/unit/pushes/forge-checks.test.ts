import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { test, type TestContext } from 'node:test'
import { type Connection, probeRepository } from '../../../src/pushes/coordinator/repositories/connection.ts'
import type { Forge } from '../../../src/pushes/coordinator/repositories/forge.ts'
import { forgeChecks } from '../../../src/pushes/coordinator/repositories/forge-checks.ts'
import { judgeChecks } from '../../../src/pushes/plan/commit-checks.ts'

const access = { token: 'token', signal: new AbortController().signal, external: undefined }

/** The field that holds each list of GitHub or Gitea. GitLab sends bare arrays. */
const FIELDS: Record<string, string> = { status: 'statuses', runs: 'workflow_runs', 'check-runs': 'check_runs' }
const EMPTY_GITHUB = { '/commits/abc/status': [], '/actions/runs': [], '/commits/abc/check-runs': [] }

/** Serves each array in pages, a number as that status, and a string as it is. */
async function serve(
  t: TestContext,
  kind: Forge['kind'],
  resources: Record<string, object[] | number | string>,
): Promise<Forge> {
  const server = createServer((request, response) => {
    const { pathname, searchParams } = new URL(request.url ?? '', 'http://forge')
    const resource = resources[pathname] ?? 404
    if (typeof resource === 'number') return void response.writeHead(resource).end()
    if (typeof resource === 'string') return void response.end(resource)

    const size = kind === 'gitea' ? 30 : Number(searchParams.get('per_page'))
    const page = Number(searchParams.get('page'))
    const items = resource.slice((page - 1) * size, page * size)
    const field = FIELDS[pathname.split('/').at(-1) ?? '']
    response.end(JSON.stringify(field ? { [field]: items } : items))
  })
  t.after(() => server.close())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return { kind, api: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }
}

async function read(forge: Forge): Promise<string[]> {
  const checks = await forgeChecks.read(forge, 'abc', access)
  return checks.map(({ name, state, branch }) => `${name}=${state}${branch ? `@${branch}` : ''}`)
}

function connect(forge: Forge | undefined) {
  const url = 'https://forge.example/team/shop.git'
  const request = { url, token: 'token' }
  const connection = {
    request,
    url: new URL(url),
    token: 'token',
    branch: 'main',
    checks: ['*'],
  } as unknown as Connection
  const listBranches = async () => new Map([['main', 'abc']])
  const needs = { checks: forgeChecks, findForge: async () => forge, listBranches, external: {} as never }
  return probeRepository(needs, connection, access.signal)
}

const result = (conclusion: string | null) => ({ conclusion, status: conclusion ? 'completed' : 'queued' })

function workflow(id: number, name: string, conclusion: string | null, fields: object = {}): object {
  return {
    id,
    name,
    workflow_id: id,
    check_suite_id: id,
    event: 'push',
    head_branch: 'main',
    ...result(conclusion),
    ...fields,
  }
}

function checkRun(id: number, name: string, conclusion: string | null, suite: number, slug = 'github-actions'): object {
  return { id, name, check_suite: { id: suite }, app: { slug }, ...result(conclusion) }
}

test("GitHub's statuses, workflows and check runs count, except those of schedules and of earlier runs", async (t) => {
  const forge = await serve(t, 'github', {
    '/commits/abc/status': [{ context: 'jenkins', state: 'error' }],
    '/actions/runs': [
      workflow(5, 'Release', null),
      workflow(4, 'Nightly', 'failure', { event: 'schedule' }),
      workflow(3, 'Docs', 'cancelled'),
      workflow(2, 'CI', 'success'),
      workflow(1, 'CI', 'failure', { workflow_id: 2 }),
    ],
    '/commits/abc/check-runs': [
      checkRun(10, 'test', 'failure', 1),
      checkRun(11, 'test', 'success', 2),
      checkRun(12, 'experimental', 'failure', 2),
      checkRun(13, 'windows', 'skipped', 2),
      checkRun(14, 'nightly', 'failure', 4),
      checkRun(15, 'build', 'success', 5),
      checkRun(16, 'scan', 'timed_out', 9, 'scanner'),
      checkRun(17, 'scan', 'neutral', 9, 'scanner'),
      checkRun(18, 'review', 'action_required', 9, 'scanner'),
    ],
  })
  assert.deepEqual(await read(forge), [
    'jenkins=failed',
    'CI=passed@main',
    'Docs=failed@main',
    'Release=pending@main',
    'test=passed@main',
    'experimental=ignored@main',
    'windows=ignored@main',
    'build=passed@main',
    'scan=ignored',
    'review=pending',
  ])
})

test("GitLab's latest jobs count, except those of schedules and those that may fail", async (t) => {
  const jobs = [
    { name: 'test', status: 'failed' },
    { name: 'test', status: 'success', pipeline_id: 2 },
    { name: 'test', status: 'failed', pipeline_id: 3 },
    { name: 'test', status: 'canceled', ref: 'develop' },
    { name: 'audit', status: 'failed', allow_failure: true },
    { name: 'optional', status: 'manual', allow_failure: true },
    { name: 'blocking', status: 'manual' },
    { name: 'later', status: 'created' },
  ]
  const forge = await serve(t, 'gitlab', {
    '/repository/commits/abc/statuses': jobs.map((job, id) => ({ id, ref: 'main', pipeline_id: 1, ...job })),
    '/pipelines': [
      { id: 3, source: 'schedule' },
      { id: 2, source: 'web' },
    ],
    '/pipelines/1/bridges': [],
    '/pipelines/2/bridges': [],
    '/repository/commits/abc': '{"message":"Fix"}',
  })
  assert.deepEqual(await read(forge), [
    'test=passed@main',
    'test=failed@develop',
    'audit=ignored@main',
    'optional=ignored@main',
    'blocking=pending@main',
    'later=pending@main',
  ])
  assert.equal(await forgeChecks.readMessage(forge, 'abc', access), 'Fix')
})

async function verdictOf(forge: Forge, pattern = '*'): Promise<string> {
  return judgeChecks([pattern], 'main', await forgeChecks.read(forge, 'abc', access)).reason
}

test("GitHub's code scans and pull_request_target count, but a manual run or Dependabot's only by name", async (t) => {
  const verdict = async (fields: object, pattern?: string) => {
    const runs = [workflow(2, 'Other', 'failure', fields), workflow(1, 'CI', 'success')]
    return verdictOf(await serve(t, 'github', { ...EMPTY_GITHUB, '/actions/runs': runs }), pattern)
  }
  const scan = { event: 'dynamic', path: 'dynamic/github-code-scanning/codeql', head_branch: 'refs/pull/1/head' }
  for (const fields of [scan, { event: 'pull_request_target' }]) assert.equal(await verdict(fields), 'Failed: Other')

  for (const fields of [
    { event: 'workflow_dispatch' },
    { event: 'dynamic', path: 'dynamic/dependabot/dependabot-updates' },
  ]) {
    assert.equal(await verdict(fields), 'Passed: CI')
    assert.equal(await verdict(fields, 'Other'), 'Failed: Other')
    assert.equal(await verdict({ ...fields, name: 'CI' }, 'CI'), 'Passed: CI')
  }
  assert.match(await verdict({ event: 'schedule' }, 'Other'), /^No check matches/)
})

test("a chained workflow of GitHub counts, and another branch's run neither hides nor replaces it", async (t) => {
  const at = (seconds: number) => new Date(Date.UTC(2027, 0, 1, 0, 0, seconds)).toISOString()
  const build = (conclusion: string | null) =>
    workflow(1, 'Build', conclusion, { created_at: at(0), updated_at: at(100) })
  const chained = (name: string, second: number, conclusion: string | null) =>
    workflow(second, name, conclusion, {
      event: 'workflow_run',
      workflow_id: 100 + name.length,
      created_at: at(second),
      updated_at: at(second + 200),
    })
  const verdict = async (runs: object[], pattern?: string) =>
    verdictOf(await serve(t, 'github', { ...EMPTY_GITHUB, '/actions/runs': runs }), pattern)
  const built = build('success')

  assert.equal(await verdict([built, chained('E2E', 102, 'success')], 'E2E'), 'Passed: E2E')
  assert.equal(await verdict([built, chained('E2E', 102, null)]), 'Not finished: E2E')
  assert.equal(await verdict([built, chained('E2E', 900, 'failure')]), 'Failed: E2E')
  assert.equal(
    await verdict([built, chained('E2E', 102, 'success'), chained('Smoke', 303, 'failure')]),
    'Failed: Smoke',
  )

  for (const second of [50, 110, 400])
    assert.equal(
      await verdict([built, chained('E2E', 102, 'failure'), chained('E2E', second, 'success')]),
      'Failed: E2E',
    )
  for (const second of [50, 400]) {
    const runs = [built, chained('E2E', 102, 'success'), chained('E2E', second, 'failure')]
    assert.equal(await verdict(runs), 'Passed: Build, E2E')
  }
  assert.match(await verdict([build(null), chained('E2E', 102, 'success')], 'E2E'), /^No check matches/)
})

test("the pipelines that GitLab's trigger jobs have started count, although those jobs have passed", async (t) => {
  const job = (id: number, name: string, status: string, fields: object = {}) => ({
    id,
    name,
    status,
    ref: 'main',
    ...fields,
  })
  const trigger = (id: number, name: string, status: string, sha = 'abc', fields: object = {}) =>
    job(id, name, 'success', { downstream_pipeline: { id, status, sha }, ...fields })
  const forge = await serve(t, 'gitlab', {
    '/repository/commits/abc/statuses': [job(2, 'api', 'success', { pipeline_id: 1 })],
    '/pipelines': [],
    '/pipelines/1/bridges': [
      trigger(2, 'api', 'success'),
      trigger(4, 'other project', 'running', 'def'),
      trigger(5, 'optional', 'failed', 'abc', { allow_failure: true }),
    ],
    '/pipelines/2/jobs': [job(20, 'unit', 'success')],
    '/pipelines/2/bridges': [trigger(3, 'browsers', 'failed')],
    '/pipelines/3/jobs': [job(30, 'firefox', 'failed')],
  })
  assert.equal(await verdictOf(forge), 'Failed: browsers, firefox')
  assert.equal(await verdictOf(forge, 'unit'), 'Passed: unit')
  assert.equal(await verdictOf(forge, 'other project'), 'Not finished: other project')
  assert.match(await verdictOf(forge, 'optional'), /^Skipped or allowed to fail/)
})

test('every page is read, and an incomplete or unknown response is an error', async (t) => {
  const statuses = (length: number) =>
    Array.from({ length }, (_, index) => ({ context: `job-${index}`, state: 'success', status: 'success' }))
  const serving = (kind: Forge['kind'], resource: object[] | number | string) =>
    serve(t, kind, { ...EMPTY_GITHUB, '/commits/abc/status': resource })

  for (const kind of ['github', 'gitea'] as const) {
    assert.equal((await read(await serving(kind, statuses(201)))).length, 201)
    await assert.rejects(read(await serving(kind, statuses(1_001))), /too many/)
    await assert.rejects(read(await serving(kind, '{}')), /unknown format/)
    await assert.rejects(read(await serving(kind, '<html>')), /not JSON/)
    await assert.rejects(read(await serving(kind, 429)), { cause: 'rate limit' })
    await assert.rejects(read(await serving(kind, 502)), /502/)
  }
})

test('a forge or a token that cannot show checks is refused when it is connected', async (t) => {
  await assert.rejects(connect(undefined), /only from GitHub, GitLab and Gitea/)
  await assert.rejects(connect({ kind: 'bitbucket', api: '' }), /cannot be read from Bitbucket/)
  await assert.rejects(connect(await serve(t, 'gitlab', {})), /404\. .* the scope api/)
  await assert.rejects(connect(await serve(t, 'github', { ...EMPTY_GITHUB, '/actions/runs': 403 })), /Actions: read/)
  await assert.rejects(connect(await serve(t, 'github', { ...EMPTY_GITHUB, '/commits/abc/check-runs': 502 })), /502/)
})

test('a fine-grained token of GitHub reads whole workflows, but a permission that is lost later is an error', async (t) => {
  const resources = { ...EMPTY_GITHUB, '/commits/abc/check-runs': 403, '/actions/runs': [workflow(1, 'CI', 'success')] }
  const served = await serve(t, 'github', resources)
  await assert.rejects(read(served), { cause: 'token' })

  const { forge } = await connect(served)
  assert.deepEqual(await read(forge as Forge), ['CI=passed@main'])
})
