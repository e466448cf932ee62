import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { platformOf } from '../../src/base/system/native-platform.ts'
import { eventually } from '../e2e/support/node-process.ts'
import { arm64Prefix } from './support/emulators.ts'
import { startMixedCluster } from './support/mixed-cluster.ts'

const sha256 = (content: string | Buffer): string => createHash('sha256').update(content).digest('hex')

test('an x64 coordinator serves a build for arm64, which joins and is upgraded', async (t) => {
  const cluster = await startMixedCluster(t)
  const { cwd, port, token, run } = cluster
  const tool = (command: string, ...args: string[]) => promisify(execFile)(command, args, { cwd })
  const credential = sha256(`p2p-core program ${token.split('-').at(-1)?.toLowerCase()}`)
  const request = [
    '--json',
    JSON.stringify({ credential, architecture: 'arm64' }),
    `https://127.0.0.1:${port}/install/program`,
  ]
  await tool('curl', '-fsSk', '--noproxy', '*', '--retry', '8', '-o', 'archive', '-D', 'headers', ...request)
  assert.ok(readFileSync(join(cwd, 'headers'), 'utf8').includes(sha256(readFileSync(join(cwd, 'archive')))))
  await tool('tar', '-xzf', 'archive')
  const node = join(cwd, 'p2p-core/lib/node')
  assert.equal(platformOf(readFileSync(node)), 'linux-arm64')

  cluster.startWorker([...arm64Prefix(), node, join(cwd, 'p2p-core/lib/p2p-core/bin/p2p.cjs')])
  const ask = (): Promise<boolean> =>
    run('call', 'program/get_program', '--node', 'guest').then(
      () => true,
      () => false,
    )
  await eventually(ask, Boolean)
  await cluster.upgradeWorker()
})
