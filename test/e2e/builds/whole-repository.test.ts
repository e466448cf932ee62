import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { stringify } from 'yaml'
import { commitFolder } from '../../support/git-repository.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { Client, StdioClientTransport } from '../support/mcp-client.ts'
import { makeHome, P2P, p2p, p2pRunner } from '../support/node-process.ts'

const FILES = {
  'apps/web/main.sh': 'trap exit TERM; sleep 3600 & wait',
  'tools/generate.sh': 'echo "$(cat ../../texts/title) $GREETING" >title; echo $$ $(date +%N) >stamp',
  'texts/title': 'first',
  'docs/notes.md': 'first',
}

test('a build reads its repository, and is repeated only for what it has read', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, { workers: {}, start: { cwd } })
  const run = p2pRunner({ cwd })
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)

  const folder = join(cwd, 'shop')
  await writeFolder(folder, FILES)
  commitFolder(folder)

  const shell = (line: string): Promise<string> => run('exec', 'shop-web', '--', 'sh', '-c', line)
  const deploy = async (files: Record<string, string>, greeting = 'hello'): Promise<string> => {
    const build = 'node ../../tools/run.js'
    const web = { path: 'apps/web', build, command: 'sh main.sh', env: { GREETING: greeting }, 'healthy-for': '0s' }
    await writeFolder(folder, {
      ...files,
      'tools/run.js': "require('child_process').execSync('sh ../../tools/generate.sh')",
      'p2p.yaml': stringify({ name: 'shop', services: { web } }),
    })
    await run('deploy', 'shop', '--yes')
    return shell('cat title stamp')
  }

  const first = await deploy({})
  assert.match(first, /^first hello\n/)
  assert.doesNotMatch(
    await shell('find . ../../texts ../../docs ../../tools 2>/dev/null; true'),
    /notes|generate|texts/,
  )

  assert.equal(await deploy({ 'docs/notes.md': 'second', 'docs/more.md': '' }), first)
  assert.match(await deploy({ 'texts/title': 'second' }), /^second hello\n/)
  assert.equal(await deploy({ 'texts/title': 'first' }), first)

  // Only a script in another folder names this variable.
  assert.match(await deploy({}, 'welcome'), /^first welcome\n/)

  await t.test('p2p mcp uploads nothing from outside the folder in which it was started', async () => {
    const inner = join(folder, 'apps/web')
    const web = { path: '.', build: 'true', command: 'sh main.sh' }
    await writeFolder(inner, { 'p2p.yaml': stringify({ name: 'blog', services: { web } }) })
    assert.match((await p2p(['plan', inner], { cwd })).stderr, /rest of the repository/)

    const { env } = JSON.parse(await run('mcp', '--print', 'config')).mcpServers.p2p
    const token = (await run('users', 'add', 'assistant', '--program', 'agent', '--project', 'blog')).trim()
    const client = new Client({ name: 'test', version: '1.0.0' })
    const launch = { command: process.execPath, args: [P2P, 'mcp'], cwd: inner }
    await client.connect(new StdioClientTransport({ ...launch, env: { ...env, P2P_TOKEN: token } }))

    const answer = JSON.stringify(await client.callTool({ name: 'plan', arguments: {} }).finally(() => client.close()))
    assert.match(answer, /Packed blog-web/)
    assert.doesNotMatch(answer, /rest of the repository/)
  })
})
