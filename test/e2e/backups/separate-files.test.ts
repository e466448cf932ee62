import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { RESTIC } from '../../../scripts/parts.ts'
import { cheapRestic } from '../support/cheap-restic.ts'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, makeHome, p2pRunner } from '../support/node-process.ts'

const PROJECT = `name: diary
services:
  app: { path: ., command: sleep 3600, count: 2, label: { role: worker }, healthy-for: 0s }
`
const skip = isLeftOut('restic 0.14') && 'needs restic 0.14'

test('the separate files of two instances are backed up, and each gets its own back', { skip }, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  mkdirSync(join(cwd, 'diary'))
  writeFileSync(join(cwd, 'diary/p2p.yaml'), PROJECT)
  const cluster = await startCluster(t, home, {
    workers: { w1: {}, w2: {} },
    config: { rate_limit_enabled: false },
    start: { env: { PATH: [cheapRestic(t, RESTIC.oldest), process.env['PATH']].join(':') } },
  })
  const run = p2pRunner({ cwd, includesStderr: true })
  const output = p2pRunner({ cwd })
  const inside = async (node: string, script: string): Promise<string> =>
    (await output('exec', 'diary-app', '--node', node, '--', 'sh', '-c', script)).trim()
  const write = (node: string, text: string) => inside(node, `echo ${text} >"$P2P_DATA/note"`)
  const note = (node: string) => inside(node, 'cat "$P2P_DATA/note"')
  const owners = async (): Promise<string> => {
    const listed = await output('backups', 'diary-app', '-o', 'json').catch(() => '[]')
    const nodes = (JSON.parse(listed) as { node_id: string }[]).map((backup) => backup.node_id)
    return nodes.sort().join()
  }

  await run('login', '--credential-file', cluster.operatorFile)
  await run('backups', 'default', '--to', 'node:coordinator-1', '--keep', '1')
  await run('deploy', 'diary')
  await write('w1', 'one')
  await write('w2', 'two')
  await eventually(owners, (nodes) => nodes === 'w1,w2')

  // The retention policy keeps one backup of each node.
  await write('w1', 'first')
  await write('w2', 'second')
  await run('backups', 'run', 'diary-app')
  assert.equal(await owners(), 'w1,w2')

  for (const node of ['w1', 'w2']) await write(node, 'mistake')
  await run('backups', 'restore', 'diary', '--yes')
  assert.deepEqual([await note('w1'), await note('w2')], ['first', 'second'])

  await write('w1', 'later')
  cluster.nodes['w2']?.kill('SIGKILL')
  await (await cluster.addWorker('w3', {})).event('joined')
  await eventually(
    () => run('why', 'diary-app').catch(String),
    (text) => text.includes('p2p backups restore diary-app --node w3'),
  )
  assert.match(await run('backups', 'restore', 'diary-app', '--node', 'w3', '--yes'), /on w1 stay as they are/)
  assert.deepEqual([await note('w1'), await note('w3')], ['later', 'second'])
})
