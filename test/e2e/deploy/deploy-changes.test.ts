import assert from 'node:assert/strict'
import { statSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { largeApp } from '../../unit/bundles/archive/large-app.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { seenAlive } from '../support/deployments.ts'
import { signIn } from '../support/node-api.ts'
import { eventually, makeHome, p2pRunner } from '../support/node-process.ts'

/** Reports what it finds in two of its files, then overwrites one of them unless a sandbox prevents that. */
const PROGRAM = `
  const fs = require('node:fs')
  const seen = ['lib/p1/note.txt', 'lib/p2/cache.txt'].map((path) => fs.readFileSync(path, 'utf8')).join(' ')
  try {
    fs.chmodSync('lib/p2/cache.txt', 0o600)
    fs.writeFileSync('lib/p2/cache.txt', 'dirty')
  } catch {}
  console.log('Found', seen)
  setInterval(() => {}, 1000)
`

test('sends only the changes of a large app, and starts each version with its own files', async (t) => {
  const home = makeHome(t)
  const { url, operatorFile, nodes } = await startCluster(t, home, { workers: { worker: {} } })
  await seenAlive(await signIn(url, operatorFile).then((api) => ({ ...api, url })), 'worker')
  const run = p2pRunner({ cwd: home.directory, includesStderr: true })
  await run('login', '--credential-file', operatorFile, url)
  const app = join(home.directory, 'app')
  const note = join(app, 'lib/p1/note.txt')
  await writeFolder(app, {
    ...largeApp(),
    'manifest.json': JSON.stringify({ name: 'app', version: '0.0.0', exec: { command: 'node', args: ['main.cjs'] } }),
    'main.cjs': PROGRAM,
    'lib/p1/note.txt': 'one',
    'lib/p2/cache.txt': 'clean',
  })
  const deploy = (): Promise<string> =>
    run('deploy', app, '--count', '1', '--label', 'node=worker', '--healthy-for', '1s')
  const logged = (text: string) =>
    eventually(
      () => run('logs', '--grep', 'Found'),
      (logs) => logs.includes(text),
    )
  assert.match(await deploy(), /^Uploading: 100 %/m)
  await logged('Found one clean')

  const { atime, mtime } = statSync(note)
  writeFileSync(note, 'two')
  utimesSync(note, atime, mtime)
  assert.match(await deploy(), /^Uploading changes: 100 %/m)
  await logged('Found two clean')
  await eventually(
    async () => nodes['worker']?.output() ?? '',
    (log) => /Artifact fetched.*reused/.test(log),
  )
  assert.match(await deploy(), /already has this bundle/)
})
