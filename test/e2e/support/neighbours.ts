/* Two projects with overlapping names and different owners. Each has data, secrets, a host, backups and previews. */
import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { stringify } from 'yaml'
import type { ApiResult } from '../../../src/api/types.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from './cluster.ts'
import { send } from './deployments.ts'
import { gitClient, variablesFor } from './git-client.ts'
import { startGitea } from './gitea.ts'
import { getJson, signIn } from './node-api.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner } from './node-process.ts'
import { answer, KEPT_ALIVE } from './route-walk.ts'
import { PASSWORD } from './two-projects.ts'

export const PROJECTS = ['shop', 'shop-eu']
/** Both repositories have these branches besides `main`. */
export const BRANCHES = ['cart', 'eu']

/** Every start leaves a file in the volume, so a restart shows, and so does another service that has got the volume. */
const SERVER = `const { FILES, PORT } = process.env
require('fs').writeFileSync(FILES + '/' + crypto.randomUUID(), '')
require('http').createServer((_, response) => response.end()).listen(PORT ?? 0)`

export const SERVICE = {
  path: 'app',
  command: 'node server.js',
  volumes: ['files'],
  env: { FILES: '{volume:files}' },
  secrets: { KEY: { generate: true } },
  'healthy-for': '0s',
}

/** Returns a project's folder. @param keys replace those of its p2p.yaml */
export function projectFiles(name: string, keys: object = {}): Record<string, string> {
  const withHost = (host: string) => ({ services: { web: { hosts: [host] } } })
  const file = {
    name,
    services: { web: { ...SERVICE, hosts: [`${name}.localhost`] } },
    environments: { eu: withHost(`${name}-eu.localhost`), preview: withHost(`{preview}.try-${name}.localhost`) },
    ...keys,
  }
  return { 'app/server.js': SERVER, 'p2p.yaml': stringify(file) }
}

export type Neighbours = Awaited<ReturnType<typeof startNeighbours>>

/** Deploys both projects, and creates their repositories without connecting them. @param forgeAddress must count as public */
export async function startNeighbours(t: TestContext, forgeAddress: string) {
  const forge = await startGitea(t, forgeAddress)
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, {
    workers: { 'worker-1': {} },
    config: { rate_limit_enabled: false },
    start: { env: variablesFor(forge) },
  })
  const admin = { url: cluster.url, agent: KEPT_ALIVE, ...(await signIn(cluster.url, cluster.operatorFile)) }
  const run = p2pRunner({ cwd })
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  await send(admin, 'PUT', '/api/gateways/coordinator-1', { http_port: await freePort(), https_port: await freePort() })

  const { create, push } = await gitClient(forge, cwd)
  mkdirSync(join(cwd, 'backups'))
  for (const project of PROJECTS) {
    await create(project)
    for (const branch of ['main', ...BRANCHES]) await push(project, branch, projectFiles(project), branch)

    await send(admin, 'PUT', `/api/previews/${project}`, { hosts: [`*.try-${project}.localhost`] })
    for (const prefix of [project, `${project}-preview`])
      await send(admin, 'PUT', `/api/secrets/${prefix}%2F${prefix}-key`, { value: 'original' })
    await run('deploy', project)
    await run('backups', 'set', project, '--to', join(cwd, 'backups'), '--live')
    await run('backups', 'run', project)
  }

  const repositories = async () => (await getJson<ApiResult<'GET /api/repos'>>(admin, '/api/repos')).repositories

  async function unfinishedWork(): Promise<object[]> {
    const pushes = (await repositories()).flatMap((each) => [each.last_push ?? [], each.preview_pushes].flat())
    const { previews } = await getJson<ApiResult<'GET /api/previews'>>(admin, '/api/previews')
    const { operations } = await getJson<ApiResult<'GET /api/operations'>>(admin, '/api/operations')
    // A preview whose project was removed is waiting too, but nothing happens until its next push.
    const removals = previews.filter(({ state }) => state === 'removing')
    return [...removals, ...[...pushes, ...operations].filter(({ state }) => /waiting|running/.test(state))]
  }

  /** Makes every repository poll, and waits for all the work that follows. */
  async function settle(): Promise<void> {
    for (const { name } of await repositories()) await answer(admin, ['GET', `/api/repos/${name}/log?poll=true`])
    await eventually(unfinishedWork, ({ length }) => length === 0)
  }

  /** Creates an owner, and signs them in to the API and the command line. */
  async function addOwner(name: string, projects: string[]) {
    const env = { P2P_USER_PASSWORD: PASSWORD }
    const runWithPassword = p2pRunner({ cwd, env })
    const owned = projects.flatMap((project) => ['--project', project])
    await runWithPassword('users', 'add', name, '--role', 'owner', ...owned, '--create-projects', '--password')

    const { ca_fingerprint: fingerprint } = await getJson<{ ca_fingerprint: string }>(admin, '/api/ca')
    await runWithPassword('login', admin.url, '--name', name, '--fingerprint', fingerprint, '--profile', name)
    const credentials = { name, password: PASSWORD, ttl_s: 3_600 }
    const token = await send<{ access_token: string }>(admin, 'POST', '/auth/token', credentials)

    async function deploy(files: Record<string, string>, flags: string[]) {
      await writeFolder(join(cwd, name), files)
      return p2p(['deploy', name, ...flags, '--yes', '--force', '--profile', name], { cwd })
    }
    return { api: { ...admin, accessToken: token.access_token }, deploy }
  }

  /** Lists the files in the volume of each of these projects. */
  async function volumesOf(projects: string[]): Promise<string[]> {
    const listings: string[] = []
    for (const project of projects) listings.push(await run('exec', `${project}-web`, '--', 'sh', '-c', 'ls $FILES'))
    assert.ok(listings.every(Boolean), 'every volume has files')
    return listings
  }

  const remoteOf = (repository: string) => ({ url: `${forge.url}/team/${repository}.git`, token: forge.token })
  return { admin, settle, addOwner, volumesOf, remoteOf }
}
