/* Deploys containers from images with known vulnerabilities, and checks what their users are told. */
import { busyboxImage, NO_ENGINE, startEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { send } from '../support/deployments.ts'
import { signIn } from '../support/node-api.ts'
import { eventually, freePort, makeHome, p2pRunner, startNode } from '../support/node-process.ts'

const PASSWORD = 'correct horse battery staple'
const OLD_WORDPRESS = 'wordpress:6-apache'
const NEW_WORDPRESS = 'wordpress:apache'
const OLD_GITEA = 'docker.gitea.com/gitea:1.25'
const FLAGS = ['--grant', 'net', '--healthy-for', '1s']

function blogFile(image: string): string {
  return JSON.stringify({ name: 'blog', services: { web: { image, port: 80 } } })
}

function composeFile(keys: object = {}): string {
  const volumes = ['./app.ini:/app.ini', './app.ini:/fixed.ini:ro']
  return JSON.stringify({ services: { web: { image: OLD_GITEA, expose: [80], volumes, ...keys } } })
}

test('projects with the images of earlier templates', { skip: NO_ENGINE }, async (t) => {
  const engine = await startEngine('docker')
  const image = await busyboxImage({ Cmd: ['busybox', 'httpd', '-f'], StopSignal: 'SIGKILL' })
  for (const tag of [OLD_WORDPRESS, NEW_WORDPRESS, OLD_GITEA]) await engine.load(image, tag)

  const home = makeHome(t)
  const cwd = home.directory
  const env = { DOCKER_HOST: `unix://${engine.socketPath}` }
  const port = await freePort()
  const config = home.config('c1', {
    port,
    bind_address: '127.0.0.1',
    coordinator_mode: true,
    container_engine: env.DOCKER_HOST,
    rate_limit_enabled: false,
  })
  const node = startNode(t, config, { cwd, isAlone: true })
  await new Promise<void>((resolve) => node.whenWritten(/Ready: /, resolve))

  const url = `https://127.0.0.1:${port}`
  const operatorFile = join(cwd, 'data/c1/operator.json')
  const run = p2pRunner({ cwd, env, includesStderr: true })
  const container = (): string => engine.docker('ps', '--filter=name=code-web', '--format={{.Names}}').trim()
  const inContainer = (script: string): string => engine.docker('exec', container(), 'busybox', 'sh', '-c', script)
  const copies = join(cwd, 'data/c1/container-mounts')

  await writeFolder(cwd, {
    'blog/p2p.yaml': blogFile(OLD_WORDPRESS),
    'code/compose.yaml': composeFile(),
    'code/app.ini': 'first',
    'closed/compose.yaml': composeFile({ volumes: [], 'x-p2p-hosts': 'closed.localhost', 'x-p2p-login': 'operator' }),
  })
  await run('login', '--credential-file', operatorFile)
  for (const project of ['blog', 'code']) await run('deploy', project, ...FLAGS)
  const original = container()

  await t.test('a Compose file can ask for a login', async () => {
    await run('deploy', 'closed', ...FLAGS)
    assert.match(await run('hosts'), /closed\.localhost.*login: operator/)
    await run('hosts', 'remove', 'closed.localhost')
  })

  await t.test('the status has an advisory for each image, and a member sees only their own', async () => {
    const status = await eventually(
      () => run('status'),
      (text) => !/degraded|starting/.test(text),
    )
    assert.match(status, /Security.*blog-web .*WordPress.*Dashboard > Updates/s)
    assert.match(status, /Security.*code-web .*Gitea/)
    await run('why', 'blog-web')

    const api = { url, ...(await signIn(url, operatorFile)) }
    const invitation = await run('users', 'add', 'ada', '--role', 'viewer', '--project', 'blog')
    const secret = /#invitation=([\w-]+)/.exec(invitation)?.[1]
    await send(api, 'POST', '/auth/invitation', { secret, password: PASSWORD })
    const ca = await send<{ ca_fingerprint: string }>(api, 'GET', '/api/ca')
    const member = p2pRunner({ cwd, env: { XDG_CONFIG_HOME: join(cwd, 'ada'), P2P_USER_PASSWORD: PASSWORD } })
    await member('login', url, '--name', 'ada', '--fingerprint', ca.ca_fingerprint)

    const seen = await member('status', '-o', 'json')
    assert.match(seen, /Dashboard > Updates/)
    assert.doesNotMatch(seen, /Gitea|code-web/)
  })

  await t.test('the recommended tag ends the advisory', async () => {
    await writeFolder(cwd, { 'blog/p2p.yaml': blogFile(NEW_WORDPRESS) })
    await run('deploy', 'blog', ...FLAGS)
    assert.doesNotMatch(await run('status'), /WordPress/)
  })

  await t.test('after a change, a container has its own writable copy until it restarts', async () => {
    await writeFolder(cwd, { 'code/app.ini': 'second' })
    await run('deploy', 'code', ...FLAGS)
    await eventually(
      async () => container(),
      (names) => !names.includes(original),
    )

    inContainer('busybox chown 5984 /app.ini && echo changed >/app.ini')
    assert.equal(inContainer('cat /app.ini /fixed.ini').trim(), 'changed\nsecond')
    assert.match(inContainer('busybox touch /fixed.ini 2>&1 || true'), /Read-only/)
    assert.match(await run('deploy', 'code', ...FLAGS), /nothing to change/)

    await run('restart', 'code')
    await eventually(
      async () => readdirSync(copies),
      (names) => names.join() === container(),
    )
    assert.equal(inContainer('cat /app.ini').trim(), 'second')
  })
})
