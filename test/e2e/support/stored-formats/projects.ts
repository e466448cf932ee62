/* What a cluster stores about projects. Each kind of data has its own project, so that one cluster can hold them all. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { chmodSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { commitFolder, runGit } from '../../../support/git-repository.ts'
import { eventually, freePort } from '../node-process.ts'
import { addUser, QUICKLY } from './services.ts'
import type { StoredCluster, StoredData } from './stored-cluster.ts'

const IDLE = { path: '.', command: 'sleep 86400', count: 1, label: { node: 'c1' } }

export async function deploy(
  { write, run }: StoredCluster,
  project: { name: string; [key: string]: unknown },
): Promise<void> {
  await write({ [`${project.name}/p2p.yaml`]: project })
  await run('deploy', project.name, ...QUICKLY)
}

/** Returns the arguments that run a shell script beside a service. */
function shell(service: string, script: string): string[] {
  return ['exec', service, '--', 'sh', '-c', script]
}

function sql(database: string, statement: string): string[] {
  return ['db', 'shell', database, '--', '-Atc', statement]
}

export const volumeAndBackup: StoredData = async (cluster) => {
  const { run, until, compare } = cluster
  const app = { ...IDLE, volumes: ['uploads'], env: { UPLOADS: '{volume:uploads}' } }
  const project = { name: 'photos', services: { app } }
  const holds = (pattern: RegExp) => until(pattern, ...shell('photos-app', 'xargs < "$UPLOADS/list"'))

  await deploy(cluster, project)
  await run(...shell('photos-app', 'echo saved > "$UPLOADS/list"'))
  await run('backups', 'set', 'photos', '--to', 'node:c1')
  await run('backups', 'run', 'photos')
  // The backup may have stopped the service.
  await until(/^/, ...shell('photos-app', 'echo saved unsaved > "$UPLOADS/list"'))
  const [backup] = JSON.parse(await run('backups', 'photos', '--output', 'json')) as [{ id: string }]
  compare(['backups', 'photos'])

  return async () => {
    await holds(/^saved unsaved$/m)

    await deploy(cluster, project)
    await holds(/^saved unsaved$/m)

    await run('backups', 'restore', 'photos', backup.id, '--yes')
    await holds(/^saved$/m)
  }
}

export const revisions: StoredData = async (cluster) => {
  const { run, until, compare } = cluster
  for (const EDITION of ['first', 'second'])
    await deploy(cluster, { name: 'news', services: { app: { ...IDLE, env: { EDITION } } } })
  compare(['history', 'news', '--by', 'revision'])

  return async () => {
    await until(/^second$/m, ...shell('news-app', 'echo $EDITION'))

    await run('rollback', 'news', '1', '--yes')
    await until(/^first$/m, ...shell('news-app', 'echo $EDITION'))
  }
}

/** An app that the cluster has built, with a generated secret. A second build or secret would differ from the first. */
export const builtApp: StoredData = async (cluster) => {
  const { write, run, until } = cluster
  const project = { name: 'blog', services: { app: { ...IDLE, build: true, secrets: { KEY: { generate: true } } } } }
  const fingerprint = shell('blog-app', 'test "$KEY" && test -s built && echo "$KEY" | cat - built | cksum')

  await write({
    'blog/package.json': { version: '1.0.0', scripts: { build: 'node -p "crypto.randomUUID()" > built' } },
  })
  await deploy(cluster, project)
  const isUnchanged = new RegExp(`^${await run(...fingerprint)}`)

  return async () => {
    await until(isUnchanged, ...fingerprint)

    await run('restart', 'blog')
    await until(isUnchanged, ...fingerprint)
  }
}

export const POSTGRES = { database: 'postgres:15', container: false }
const CREATE_ORDERS = 'CREATE TABLE orders AS SELECT generate_series(1, 100) AS id'
const SUM_ORDERS = 'SELECT sum(id) FROM orders'

export const database: StoredData = async (cluster) => {
  const { run, until } = cluster
  const project = { name: 'shop', services: { db: POSTGRES } }
  await deploy(cluster, project)
  await run(...sql('shop-db', CREATE_ORDERS))

  return async () => {
    await until(/^5050$/m, ...sql('shop-db', SUM_ORDERS))

    await run(...sql('shop-db', 'INSERT INTO orders VALUES (101)'))
    await deploy(cluster, project)
    await until(/^5151$/m, ...sql('shop-db', SUM_ORDERS))
  }
}

/** Needs `threeCoordinators`. */
export const databaseCopies: StoredData = async (cluster) => {
  const { run, until } = cluster
  const toleratesFailure = () => until(/"failures_tolerated": 1/, 'db', 'status', 'bank-db', '--output', 'json')
  await deploy(cluster, { name: 'bank', services: { db: { ...POSTGRES, copies: 3 } } })
  await toleratesFailure()
  await run(...sql('bank-db', CREATE_ORDERS))

  return async () => {
    await toleratesFailure()
    await until(/^5050$/m, ...sql('bank-db', SUM_ORDERS))

    await run(...sql('bank-db', 'INSERT INTO orders VALUES (101)'))
    await run('db', 'switchover', 'bank-db')
    await until(/^5151$/m, ...sql('bank-db', SUM_ORDERS))
  }
}

/** Needs `serviceWithData`, whose service is outside the member's project. */
export const projectMember: StoredData = async (cluster) => {
  await deploy(cluster, { name: 'wiki', services: { app: IDLE } })
  const signIn = await addUser(cluster, 'bo', '--role', 'operator', '--project', 'wiki')

  return async () => {
    const asBo = await signIn()
    await assert.rejects(asBo('restart', 'ledger'), /P2P_RPC_ACCESS_DENIED|P2P_\w+_NOT_FOUND/)
    await asBo('stop', 'wiki-app')
  }
}

/** A project with a member, whose code calls a service of the cluster by a name that is also one of its keys. */
export const memberCalls: StoredData = async (cluster) => {
  const { write, run, until } = cluster
  const source = (name: string, handler: string): string => `import { defineService, method } from 'p2p-core/service'
export default defineService({ name: '${name}', version: '1.0.0', description: 'x', methods: { get: method({ description: 'x', public: true, handler: ${handler} }) } })`
  await write({
    'rates/main.ts': source('rates', "() => 'of the cluster'"),
    'bank/rates/main.ts': source('rates', "() => 'of the project'"),
    'bank/teller/main.ts': source(
      'teller',
      '(_, { service }) => service.proxy.rates.get().catch((error) => error.code)',
    ),
  })
  const project = { name: 'bank', services: { rates: { path: 'rates' }, teller: { path: 'teller' } } }
  await run('deploy', 'rates', ...QUICKLY)
  await deploy(cluster, project)
  await addUser(cluster, 'cy', '--role', 'operator', '--project', 'bank')

  return async () => {
    await until(/of the cluster/, 'call', 'bank-teller/get')
    await until(/The code of bank can reach every project/, 'status')

    await write({ 'bank/teller/note.txt': 'changed' })
    await assert.rejects(deploy(cluster, project), /Give the service another key, and add "name: bank-rates"/)
    const { rates, teller } = project.services
    await deploy(cluster, { ...project, services: { 'own-rates': { ...rates, name: 'bank-rates' }, teller } })
    assert.match(await run('call', 'bank-teller/get'), /of the cluster/)

    await run('projects', 'allow', 'bank', '--none')
    await until(/P2P_RPC_ACCESS_DENIED/, 'call', 'bank-teller/get')
  }
}

/** A DNS provider's script that keeps its records in a file beside it, and insists on its credential. */
const PROVIDER = `#!${process.execPath}
const fs = require('fs')
const { event, secret, changes = [] } = JSON.parse(fs.readFileSync(0))
if (secret !== 'dns-token-value') throw new Error('Wrong credential')
const file = __dirname + '/records.json'
let records = JSON.parse(fs.readFileSync(file))
for (const { remove, add } of changes)
  records = [...records.filter(({ name, value }) => !remove.some((old) => old.name === name && old.value === value)), ...add]
if (event === 'list') console.log(JSON.stringify(records))
else fs.writeFileSync(file, JSON.stringify(records))`

export const zone: StoredData = async ({ cwd, write, run, runWith, until }) => {
  const script = join(cwd, 'dns/provider.cjs')
  const records = (): string => readFileSync(join(cwd, 'dns/records.json'), 'utf8')
  await write({ 'dns/provider.cjs': PROVIDER, 'dns/records.json': [] })
  chmodSync(script, 0o755)

  await runWith({ input: 'dns-token-value' }, 'secrets', 'set', 'dns-token')
  await run('zones', 'add', 'zone.test', '--script', script, '--secret', 'dns-token', '--yes')
  await eventually(
    async () => records(),
    (text) => text.includes('_p2p-cluster.zone.test'),
  )

  return async () => {
    await until(/"read_at_ms"/, 'zones', '--output', 'json')

    // Only with the stored script and credential can the cluster remove the record that marks the zone as its own.
    await run('zones', 'remove', 'zone.test')
    assert.equal(records(), '[]')
  }
}

/** A connected repository whose project file the cluster stores, and the project's variables and limits. */
export const storedFileAndVariables: StoredData = async ({ t, cwd, write, run, runWith, until, compare }) => {
  const folder = join(cwd, 'forge/forum')
  const shows = (pattern: RegExp) => until(pattern, ...shell('forum-app', 'echo $(cat edition) $BANNER $MAIL_KEY'))
  await write({
    'forge/forum/edition': 'first',
    'forge/forum/package.json': { scripts: { start: 'node server.js' } },
    'forge/forum/server.js': `require('http').createServer().listen(process.env.PORT)`,
    'forum.yaml': { name: 'forum', services: { app: { ...IDLE, 'healthy-for': '1s' } } },
  })
  commitFolder(folder)

  const port = await freePort()
  const flags = ['--listen=127.0.0.1', `--port=${port}`, '--export-all', `--base-path=${cwd}/forge`]
  const daemon = spawn(join(runGit(cwd, '--exec-path'), 'git-daemon'), flags, { stdio: 'ignore' })
  t.after(() => daemon.kill())

  // The daemon may not be listening yet.
  await until(/^/, 'repos', 'add', `git://127.0.0.1:${port}/forum`, '--project', 'forum')
  // The cluster proposes a file for a repository that has none.
  await until(/^name: forum$/m, 'repos', 'file', 'forum')
  await run('repos', 'file', 'forum', '--set', 'forum.yaml', '--yes')
  await run('env', 'set', 'forum', 'BANNER=sale')
  await runWith({ input: 'mail-key-value' }, 'env', 'set', 'forum', '--secret', 'MAIL_KEY')
  await run('projects', 'limit', 'forum', '--instances', '7')
  const storedFile = await run('repos', 'file', 'forum')
  compare(['env', 'list', 'forum'])
  compare(['projects', 'limit', 'forum'], ['use', 'services'])

  return async () => {
    await shows(/^first sale mail-key-value$/m)
    assert.equal(await run('repos', 'file', 'forum'), storedFile)

    await write({ 'forge/forum/edition': 'second' })
    runGit(folder, 'commit', '--all', '--no-verify', '--message', 'second')
    await run('repos', 'deploy', 'forum')
    await shows(/^second sale mail-key-value$/m)
  }
}

/** A revision that has failed its trial, and the one with which `undo: auto` has undone it. */
export const trials: StoredData = async (cluster) => {
  const { write, run, until, compare } = cluster
  const history = ['history', 'game', '--by', 'revision']
  const runs = (edition: string) => until(new RegExp(`^${edition}$`, 'm'), ...shell('game-app', 'echo $EDITION'))
  const deployEdition = (EDITION: string) => {
    const app = { ...IDLE, command: 'sh main.sh', volumes: ['flags'], env: { FLAGS: '{volume:flags}', EDITION } }
    return deploy(cluster, { name: 'game', undo: 'auto', services: { app } })
  }

  // An edition passes its health check, and crashes once a file has its name.
  await write({ 'game/main.sh': 'until [ -e "$FLAGS/$EDITION" ]; do sleep 1; done; exit 1' })
  await deployEdition('good')
  await deployEdition('bad')
  await until(/^/, ...shell('game-app', 'touch "$FLAGS/bad"'))
  await until(/succeeded.*undo:auto[^]*failed its trial, undone/, ...history)
  compare(history, ['on_trial_until_ms'])

  return async () => {
    await runs('good')
    assert.match(await run('export', 'game'), /^undo: auto$/m)

    await deployEdition('better')
    await runs('better')
  }
}
