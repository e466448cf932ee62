/* What a cluster stores about its users and its single services. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { send } from '../deployments.ts'
import { visit } from '../guestbook.ts'
import { eventually, freePort } from '../node-process.ts'
import type { StoredCluster, StoredData } from './stored-cluster.ts'

export const QUICKLY = ['--healthy-for', '1s']

const PASSWORD = 'correct horse battery staple'

/** Keeps entries in its data directory, and can queue one for the service `archive`. */
const ledger = (name: string, version: string): string => `import { appendFileSync, readFileSync } from 'node:fs'
import { defineService, method, z } from 'p2p-core/service'
const define = (params, handler) => method({ description: 'A method', public: true, params: z.object(params), handler })
export default defineService({
  name: '${name}',
  version: '${version}',
  description: 'Keeps entries',
  methods: {
    add: define({ entry: z.string() }, ({ entry }, { service }) => {
      appendFileSync(service.dataDirectory + '/entries', entry + ' ')
      service.logger.info('Added ' + entry)
      return {}
    }),
    read: define({}, (_, { service }) => ({
      text: '${version} ' + service.secrets.key + ': ' + readFileSync(service.dataDirectory + '/entries', 'utf8') + 'end',
    })),
    queue: define({ entry: z.string() }, (params, { service }) => service.proxy.archive.later.add(params)),
  },
})`

async function deployLedger({ write, run }: StoredCluster, name: string, version: string): Promise<void> {
  await write({ [`${name}/main.js`]: ledger(name, version), [`${name}/manifest.json`]: { version, secrets: ['key'] } })
  await run('deploy', name, '--count', '1', '--label', 'node=c1', '--secret', 'key=ledger-key', ...QUICKLY)
}

/** Adds a user, who accepts the invitation. @returns a function that signs in with the password, and gives a runner of the user's commands */
export async function addUser(cluster: StoredCluster, name: string, ...flags: string[]) {
  const { api, cwd, run, runWith } = cluster
  const secret = /#invitation=([\w-]+)/.exec(await run('users', 'add', name, ...flags))?.[1]
  await send(api, 'POST', '/auth/invitation', { secret, password: PASSWORD })

  const { ca_fingerprint: fingerprint } = await send<{ ca_fingerprint: string }>(api, 'GET', '/api/ca')
  const env = { XDG_CONFIG_HOME: join(cwd, name), P2P_USER_PASSWORD: PASSWORD }
  return async (): Promise<StoredCluster['run']> => {
    await runWith({ env }, 'login', api.url, '--name', name, '--fingerprint', fingerprint)
    return (...args) => runWith({ env }, ...args)
  }
}

export const usersAndAudit: StoredData = async (cluster) => {
  const { run, until, compare } = cluster
  const signIn = await addUser(cluster, 'ada', '--role', 'viewer')
  await run('token', 'create', '--ttl', '2h')
  compare(['users', 'list'])
  compare(['token', 'list'])

  return async () => {
    // A new leader may still be receiving the records of the earlier one.
    await until(/\bada\b/, 'audit', '--export')

    const asAda = await signIn()
    await assert.rejects(asAda('token', 'create'), /P2P_RPC_ACCESS_DENIED/)

    await run('users', 'set-role', 'ada', 'operator')
    await run('audit', '--verify')
  }
}

/** The service `ledger`, with a secret, data, log lines and an earlier version. */
export const serviceWithData: StoredData = async (cluster) => {
  const { run, runWith, until, compare } = cluster
  await runWith({ input: 'open-sesame' }, 'secrets', 'set', 'ledger-key')
  await deployLedger(cluster, 'ledger', '1.0.0')
  await deployLedger(cluster, 'ledger', '2.0.0')
  await run('call', 'ledger/add', '--param', 'entry=earlier')
  await until(/Added earlier/, 'logs', '--grep', 'Added')
  compare(['secrets', 'list'])
  compare(['history', 'ledger'])

  return async () => {
    await until(/2\.0\.0 open-sesame: earlier end/, 'call', 'ledger/read')
    await until(/Added earlier/, 'logs', '--grep', 'Added')

    await run('call', 'ledger/add', '--param', 'entry=later')
    await run('rollback', 'ledger')
    await until(/1\.0\.0 open-sesame: earlier later end/, 'call', 'ledger/read')
  }
}

export const cronJob: StoredData = async ({ write, run, compare }) => {
  await write({ 'report/manifest.json': { version: '1.0.0', exec: { command: 'echo', args: ['All is well'] } } })
  await run('deploy', 'report', '--count', '1', '--cron', '0 0 29 2 *')
  compare(['jobs'])

  return async () => void (await run('jobs', 'run', 'report'))
}

/** A task of `ledger` that waits for a stopped service. */
export const queuedTask: StoredData = async (cluster) => {
  const { run, until } = cluster
  await deployLedger(cluster, 'archive', '1.0.0')
  await run('stop', 'archive')
  await run('call', 'ledger/queue', '--param', 'entry=queued')

  return async () => {
    await until(/archive\/add/, 'tasks')
    await run('start', 'archive')
    await until(/: queued /, 'call', 'archive/read')
  }
}

export const gatewayAndHosts: StoredData = async ({ api, write, run, compare }) => {
  const gateway = { port: await freePort(), ca: api.caCertificate }
  const serves = () =>
    eventually(
      () => visit(gateway),
      (response) => response === '200 welcome',
    )
  const server = `require('http').createServer((_, response) => response.end('welcome')).listen(process.argv[1], '127.0.0.1')`
  const exec = { command: 'node', args: ['-e', server, '{port}'] }

  await write({ 'site/manifest.json': { version: '1.0.0', exec, ports: { http: 0 }, permissions: { net: true } } })
  await run('gateways', 'add', 'c1', '--http-port', `${await freePort()}`, '--https-port', `${gateway.port}`)
  await run('deploy', 'site', '--count', '1', '--grant', 'net', '--host', 'guestbook.localhost', ...QUICKLY)
  await run('hosts', 'set', 'old.localhost', '--redirect', 'https://guestbook.localhost')
  await serves()
  compare(['hosts'], ['state', 'certificate', 'requests_per_s', 'error_ratio', 'p50_ms', 'p99_ms'])

  return async () => {
    await serves()

    await run('hosts', 'remove', 'old.localhost')
    assert.doesNotMatch(await run('hosts'), /old\.localhost/)
  }
}

/** Has the cluster store its state in etcd. */
export const threeCoordinators: StoredData = async ({ run, until }) => {
  const tolerateFailure = () => until(/"failures_tolerated": 1/, 'coordinators', '--output', 'json')
  await run('coordinators', 'add', 'w1', 'w2')
  await tolerateFailure()

  return async () => {
    await tolerateFailure()
    assert.match(await run('coordinators', '--output', 'json'), /"store": "etcd"/)
  }
}
