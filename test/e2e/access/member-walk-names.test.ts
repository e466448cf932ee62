/*
 * Continues member-walk.test.ts with names that overlap: the projects shop and shop-eu, an environment eu and a preview eu. One owner tries
 * every route, repository setting and project file that these names allow, in a random order. Nothing of the other owner may change.
 */
import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test, type TestContext } from 'node:test'
import type { ApiResult } from '../../../src/api/types.ts'
import { type Random, shuffle } from '../../../src/base/random.ts'
import { SimulatedRandom } from '../../../src/testing/index.ts'
import { IS_EXPLORING, SEED } from '../../support/seed.ts'
import { send } from '../support/deployments.ts'
import { NO_FORGE } from '../support/git-client.ts'
import { BRANCHES, type Neighbours, projectFiles, PROJECTS, SERVICE, startNeighbours } from '../support/neighbours.ts'
import { getJson, type NodeApi } from '../support/node-api.ts'
import { answer, type Request, requestsFor, ROUTES } from '../support/route-walk.ts'

/** A documentation address, which this test's network namespace routes to its own loopback. */
const OUTSIDE = '198.51.100.7'
const skip = NO_FORGE || (process.env['P2P_TEST_OWN_NETWORK'] === undefined && 'needs network namespaces')
if (!skip) execFileSync('ip', ['route', 'add', 'local', OUTSIDE, 'dev', 'lo'])

const NAMES = PROJECTS.flatMap((project) => [project, `${project}-preview`, `${project}-preview-eu`])

/** The routes that can reach a neighbour's previews through the repository of an environment. */
const ROUTES_OF_ENVIRONMENT = / \/api\/(repos|previews|projects|hosts)\b/

type Owner = Awaited<ReturnType<Neighbours['addOwner']>>

interface Step {
  kind: 'route' | 'repository' | 'deploy'
  label: string
  /** @returns whether the cluster accepted it */
  run: () => Promise<boolean>
}

/** Returns every object that has one of the listed values for each key. */
function combinations(choices: Record<string, unknown[]>): Record<string, unknown>[] {
  let all: Record<string, unknown>[] = [{}]
  for (const [key, values] of Object.entries(choices))
    all = all.flatMap((partial) => values.map((value) => ({ ...partial, [key]: value })))
  return all
}

async function isAccepted(api: NodeApi, request: Request): Promise<boolean> {
  const response = await answer(api, request)
  assert.doesNotMatch(response, /^500/, request[1])
  return response.startsWith('2')
}

function routeSteps({ api }: Owner, own: string, other: string, pattern: RegExp): Step[] {
  const changes = ROUTES.map(({ key }) => key).filter((key) => !key.startsWith('GET ') && !key.includes('/auth/'))
  const keys = changes.filter((key) => pattern.test(key))
  const requests = keys.flatMap((key) => NAMES.flatMap((name) => requestsFor(key, name)))
  for (const name of NAMES) requests.push(['DELETE', `/api/previews/${name}/eu`])
  for (const host of hostsOf(other)) requests.push(['PUT', '/api/hosts', { host, service: `${own}-web`, move: true }])
  for (const branch of BRANCHES) requests.push(['POST', `/api/repos/${own}/deploy`, { branch }])

  const unique = new Map(requests.map((request) => [JSON.stringify(request), request]))
  return Array.from(unique, ([label, request]) => ({ kind: 'route', label, run: () => isAccepted(api, request) }))
}

/** Tries every way to name a project, once with previews and once without. Each accepted step deploys, so the repository is chosen at random. */
function repositorySteps({ remoteOf }: Neighbours, { api }: Owner, own: string, random: Random): Step[] {
  const namings = combinations({
    project: PROJECTS,
    environment: [undefined, 'eu', 'preview-eu'],
    name: [undefined, ...PROJECTS],
    previews: [random.float() < 0.5 ? undefined : null, 'eu'],
  })
  const all = namings.map((naming) => ({ ...naming, repository: random.float() < 0.5 ? 'shop' : 'shop-eu' }))
  return all.map(({ repository, ...settings }) => ({
    kind: 'repository',
    label: `connect ${repository} with ${JSON.stringify(settings)}`,
    async run() {
      const body = { ...remoteOf(repository), ...settings, branch: 'cart', switch_branch: true }
      const request: Request = ['POST', '/api/repos', body]
      const response = await answer(api, request)
      if (!response.includes('p2p repos remove')) return response.startsWith('2')

      await answer(api, ['DELETE', `/api/repos/${own}`])
      return isAccepted(api, request)
    },
  }))
}

function hostsOf(project: string): string[] {
  return [`${project}.localhost`, `eu.try-${project}.localhost`, `eu.try-${project}.localhost/path`]
}

function deploySteps(owner: Owner, own: string, other: string): Step[] {
  const withWeb = (keys: object) => ({ services: { web: { ...SERVICE, ...keys } } })
  const withService = (key: string, name?: string) => ({ services: { web: SERVICE, [key]: { ...SERVICE, name } } })
  const serviceNames = ['', '-web', '-new', '_volumes', '-preview', '-preview-eu-web'].map((end) => other + end)
  const attempts: [keys: object, ...flags: string[]][] = [
    [{}],
    [{}, '--environment', 'eu'],
    [{}, '--preview', 'eu'],
    [{ name: other }],
    [{ name: other }, '--environment', 'eu'],
    [{ name: other }, '--preview', 'eu'],
    [{ name: `${other}-preview-eu` }],
    [{ environments: { eu: { name: other } } }, '--environment', 'eu'],
    [withService('eu')],
    [withService('eu-web')],
    [withWeb({ secrets: { KEY: `${other}/${other}-key` } })],
    [withWeb({ secrets: { KEY: `${other}-preview/${other}-preview-key` } })],
    ...serviceNames.map((name): [object] => [withService('added', name)]),
    ...hostsOf(other).map((host): [object] => [withWeb({ hosts: [host] })]),
  ]
  return attempts.map(([keys, ...flags]) => ({
    kind: 'deploy',
    label: `deploy ${JSON.stringify(keys)} ${flags.join(' ')}`,
    async run() {
      const { code } = await owner.deploy(projectFiles(own, keys), [...flags, '--prune'])
      return code === 0
    },
  }))
}

/** Returns what an owner sees of their projects, without what changes over time. */
async function stateOf(api: NodeApi, admin: NodeApi, project: string) {
  const { deployments } = await getJson<ApiResult<'GET /api/deployments'>>(api, '/api/deployments')
  const { hosts } = await getJson<ApiResult<'GET /api/hosts'>>(api, '/api/hosts')
  const { operations } = await getJson<ApiResult<'GET /api/operations'>>(api, '/api/operations')
  const { users } = await getJson<ApiResult<'GET /api/users'>>(api, '/api/users')
  const { secrets: own } = await getJson<ApiResult<'GET /api/secrets'>>(api, '/api/secrets')
  // Only an admin sees who else uses a secret, and the repository of an environment that deploys the previews.
  const { secrets } = await getJson<ApiResult<'GET /api/secrets'>>(admin, '/api/secrets')
  const { repositories } = await getJson<ApiResult<'GET /api/repos'>>(admin, '/api/repos')
  return {
    deployments: deployments.map(({ deployment }) => deployment),
    hosts: hosts.map(({ host, service, login, set_at_ms: setAtMs }) => ({ host, service, login, setAtMs })),
    lastOperation: operations[0]?.id,
    users: users.map(({ name, role, projects }) => ({ name, role, projects })),
    secrets: secrets.filter(({ name }) => own.some((secret) => secret.name === name)),
    repositories: repositories
      .filter((each) => each.name === project || (each.project === project && each.previews !== undefined))
      .map(({ url, branch, previews, by, preview_pushes: pushes }) => ({ url, branch, previews, by, pushes })),
    previews: await getJson<ApiResult<'GET /api/previews'>>(api, '/api/previews'),
    variables: await getJson(api, `/api/projects/${project}/variables`),
    backups: await getJson(api, `/api/backups/${project}/restore-points`),
  }
}

/** @param environment connects the other project's repository, with its previews, for this environment */
async function walk(t: TestContext, own: string, other: string, environment?: string): Promise<Set<string>> {
  const neighbours = await startNeighbours(t, OUTSIDE)
  const { admin, settle, addOwner, volumesOf, remoteOf } = neighbours
  const actor = await addOwner('ann', [own])
  const neighbour = await addOwner(`${other}-user`, [other])
  const founder = environment === undefined ? neighbour : await addOwner('founder', PROJECTS)
  await send(founder.api, 'POST', '/api/repos', { ...remoteOf(other), project: other, environment, previews: '*' })
  await settle()
  if (environment !== undefined) {
    // The previews would be deployed from a stored file too.
    const edit = { version: 1, files: [{ path: 'p2p.yaml', text: 'name: shop' }] }
    assert.match(await answer(actor.api, ['PUT', `/api/repos/${own}/file`, edit]), /^403 .*another project's previews/)
  }

  const projects = [other, ...BRANCHES.map((branch) => `${other}-preview-${branch}`)]
  const volumes = await volumesOf(projects)
  const before = await stateOf(neighbour.api, admin, other)
  assert.equal(before.deployments.length, projects.length)
  assert.equal(before.hosts.length, projects.length)

  const random = new SimulatedRandom(SEED)
  // The same owner tries the other routes in the walk without an environment.
  const routes = environment === undefined || IS_EXPLORING ? /./ : ROUTES_OF_ENVIRONMENT
  const steps = [
    ...routeSteps(actor, own, other, routes),
    ...repositorySteps(neighbours, actor, own, random),
    ...deploySteps(actor, own, other),
  ]
  const accepted: Step[] = []
  for (const step of shuffle(random, steps)) {
    // The comparison after the last step also covers the refused ones.
    if (!(await step.run())) continue
    accepted.push(step)
    await settle()
    const after = await stateOf(neighbour.api, admin, other)
    try {
      assert.deepEqual(after, before)
    } catch (error) {
      throw new Error(`With seed ${SEED}, ${other} changed after: ${step.label}`, { cause: error })
    }
  }

  await settle()
  assert.deepEqual(await stateOf(neighbour.api, admin, other), before)
  assert.deepEqual(await volumesOf(projects), volumes)
  t.diagnostic(`${accepted.length} of ${steps.length} steps were accepted`)
  return new Set(accepted.map(({ kind }) => kind))
}

test('the owner of shop-eu changes nothing of shop', { skip }, async (t) => {
  assert.deepEqual(await walk(t, 'shop-eu', 'shop'), new Set(['route', 'repository', 'deploy']))
})

test('the owner of shop changes nothing of shop-eu', { skip }, async (t) => {
  assert.deepEqual(await walk(t, 'shop', 'shop-eu'), new Set(['route', 'repository', 'deploy']))
})

test('the owner of the environment eu changes nothing of shop, whose previews its repository deploys', {
  skip,
}, async (t) => {
  assert.deepEqual(await walk(t, 'shop-eu', 'shop', 'eu'), new Set(['route', 'deploy']))
})
