/* Repositories without a project file, and a file without a repository, through the CLI and a real git server. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { commandLine } from '../../../src/client/run-tool.ts'
import { startCluster } from '../support/cluster.ts'
import { send } from '../support/deployments.ts'
import { gitClient, NO_FORGE, variablesFor } from '../support/git-client.ts'
import { startGitea } from '../support/gitea.ts'
import { signIn } from '../support/node-api.ts'
import { makeHome, P2P, p2p, p2pRunner } from '../support/node-process.ts'

const SERVER = "require('http').createServer((_, response) => response.end('hello')).listen(process.env.PORT)"
const PACKAGE = '{"scripts":{"start":"node server.js"}}'
const FILE = `name: shop # größer \u2028
services:
  web:
    path: a
    healthy-for: 0s
    grant: [net]
    env: { COLOUR: blue }
    secrets: { KEY: { generate: true } }
`

test('the cluster stores a project file until the repository has its own', { skip: NO_FORGE }, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const forge = await startGitea(t)
  const cluster = await startCluster(t, home, { workers: {}, start: { env: variablesFor(forge) } })
  const { git, create, push } = await gitClient(forge, cwd)
  const run = p2pRunner({ cwd, includesStderr: true, input: forge.token })
  const fails = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await p2p(args, { cwd })
    assert.notEqual(code, 0, stdout + stderr)
    return stdout + stderr
  }
  const follow = ['repos', 'log', 'shop', '--follow']
  const set = ['repos', 'file', 'shop', '--set', 'edited.yaml']
  const environment = () => run('exec', 'shop-web', '--', 'env')
  await run('login', '--credential-file', cluster.operatorFile)
  await run('hosts', 'default', 'apps.example')

  await t.test('no app, and five', async () => {
    await create('shop')
    await push('shop', 'Begin', { 'README.md': 'Soon' }, 'trunk')
    assert.match(await run('repos', 'add', `${forge.url}/team/shop.git`, '--token'), /^shop follows trunk/)
    assert.match(await fails(...follow), /no app was detected in its root\. Choose/)
    const apps = ['a', 'b', 'c', 'd', 'e'].flatMap(
      (app) =>
        [
          [`${app}/package.json`, PACKAGE],
          [`${app}/server.js`, SERVER],
        ] as const,
    )
    await push('shop', 'Add apps', Object.fromEntries(apps), 'trunk')
    assert.match(await fails(...follow), /5 folders that may be apps, such as a, b, c, d, e\./)
    assert.match(await fails('repos', 'approve', 'shop'), /Nothing was approved/)
  })

  await t.test('an edit is checked and planned, and replaces no draft unseen', async () => {
    writeFileSync(join(cwd, 'edited.yaml'), FILE.replace('[net]', '[]'))
    assert.match(await fails(...set, '--yes'), /failed: p2p.yaml:6:\d+: it needs permissions/)
    writeFileSync(join(cwd, 'edited.yaml'), `\ufeff${FILE.replaceAll('\n', '\r\n')}`, 'utf16le')
    assert.match(await fails(...set), /has a draft .* --if-version 2/)
    assert.match(await fails(...set, '--if-version', '1'), /after you read it/)
    assert.match(await run(...set, '--if-version', '2', '--yes'), /adds shop-web/)
    assert.equal(await p2pRunner({ cwd })('repos', 'file', 'shop'), FILE)
    assert.doesNotMatch(await run('history', 'shop'), /modified/)
  })

  await t.test('an edit keeps a rollback, unless it asks for the head', async () => {
    const server = () => run('exec', 'shop-web', '--', 'cat', 'server.js')
    await push('shop', 'Greet otherwise', { 'a/server.js': SERVER.replace('hello', 'howdy') }, 'trunk')
    await run(...follow)
    await run('rollback', 'shop', '--yes')

    writeFileSync(join(cwd, 'edited.yaml'), FILE.replace('blue', 'green'))
    assert.match(await run(...set, '--yes'), /The running commit stays/)
    assert.match(await environment(), /COLOUR=green/)
    assert.match(await server(), /hello/)

    writeFileSync(join(cwd, 'edited.yaml'), FILE)
    await run(...set, '--yes', '--head')
    assert.match(await server(), /howdy/)
    assert.match(await run('audit'), /push:shop .*PUT \/api\/projects/)
  })

  await t.test("the repository's own file takes over only after naming what is lost", async () => {
    await push('shop', 'Add Compose for development', { 'compose.yaml': 'services: {}' }, 'trunk')
    assert.match(await run(...follow), /compose.yaml is not used/)
    await push('shop', 'Add a file', { 'p2p.yaml': FILE.replace(/ +env:.*/s, '') }, 'trunk')
    assert.match(await fails(...follow), /needs approval: shop-web loses the variable COLOUR, the variable KEY/)
    assert.match(await environment(), /COLOUR=blue/)
    assert.match(await fails(...set), /has its own project file/)
    await run('repos', 'approve', 'shop')
    assert.doesNotMatch(await environment(), /COLOUR/)
    assert.match(await fails('repos', 'file', 'shop'), /stores no project file/)
  })

  await t.test('in a terminal, one command leads from the URL to the address', async () => {
    await create('blog')
    await push('blog', 'Begin', { 'index.html': 'blog' })
    const url = await git('blog', 'remote', 'get-url', 'origin')
    const line = commandLine([process.execPath, P2P, 'repos', 'add', url, '--token'])
    const child = spawn('script', ['-qec', line, '/dev/null'], {
      cwd,
      env: { ...process.env, XDG_CONFIG_HOME: join(cwd, 'xdg') },
    })
    t.after(() => child.kill())
    let shown = ''
    child.stdout.on('data', (text) => {
      shown += text
      if (shown.endsWith('Access token: ')) child.stdin.write(`${forge.token}\n`)
      if (shown.endsWith('[y/N] ')) child.stdin.write('y\n')
    })
    assert.deepEqual(await once(child, 'close'), [0, null], shown)
    assert.match(
      shown,
      / {6}hosts: \[blog.apps.example\].*Approve and deploy it.*Address: \S*blog.apps.example.*succeeded/s,
    )
  })

  await t.test('a file without a repository shows its grants first', async () => {
    const text =
      'name: tool\nservices:\n  job: { path: job, command: sleep 3600, grant: [read=/usr/share], healthy-for: 0s }\n'
    const files = [
      { path: 'p2p.yaml', text },
      { path: 'job/tool.ini', text: 'level = 1' },
    ]
    const api = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
    await assert.rejects(send(api, 'POST', '/api/repos/shop/file', { files }), /already exists/)
    await send(api, 'POST', '/api/repos/tool/file', { files })
    assert.match(await fails('repos', 'log', 'tool', '--follow'), /needs approval: .*a push cannot grant read/)
    await run('repos', 'approve', 'tool')
    writeFileSync(join(cwd, 'tool.ini'), 'level = 2')
    await run('repos', 'file', 'tool', 'job/tool.ini', '--set', 'tool.ini', '--yes')
    assert.match(await run('exec', 'tool-job', '--', 'cat', 'tool.ini'), /level = 2/)
    assert.match(await fails('repos', 'remove', 'tool'), /First run: p2p remove tool/)
  })
})
