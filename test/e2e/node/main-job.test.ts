/* The only end-to-end test in `npm test`: what nearly every user does first. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startCluster } from '../support/cluster.ts'
import { seenAlive } from '../support/deployments.ts'
import { databaseDeploy, guestbookDeploy, visit } from '../support/guestbook.ts'
import { signIn } from '../support/node-api.ts'
import { eventually, freePort, makeHome, p2pRunner } from '../support/node-process.ts'

test('workers join, and a web app with a database is deployed behind a gateway, updated and rolled back', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const { url, operatorFile } = await startCluster(t, home, { workers: { w1: {}, w2: {} } })
  const login = await signIn(url, operatorFile)
  await seenAlive({ url, ...login }, 'w1', 'w2')
  const run = p2pRunner({ cwd })
  const gateway = { port: await freePort(), ca: login.caCertificate }
  const shows = (page: string) =>
    eventually(
      () => visit(gateway),
      (response) => response === page,
    )

  await run('login', '--credential-file', operatorFile)
  await p2pRunner({ cwd, input: 'open-sesame' })('secrets', 'set', 'password')
  await run('gateways', 'add', 'coordinator-1', '--http-port', `${await freePort()}`, '--https-port', `${gateway.port}`)
  await run(...databaseDeploy(cwd, 'w1'))
  await run(...guestbookDeploy(cwd, '1.0.0'))
  await shows('200 1.0.0: ')
  assert.equal(await visit(gateway, 'ada'), '200 1.0.0: ada')

  await run(...guestbookDeploy(cwd, '2.0.0'))
  await shows('200 2.0.0: ada')
  assert.match(await visit(gateway, 'bob'), /^200 .*: ada,bob$/)

  await run('rollback', 'guestbook')
  await shows('200 1.0.0: ada,bob')
})
