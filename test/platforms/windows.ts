import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { installedProgram, packProgram } from '../../scripts/install-program.ts'
import { eventually, freePort } from '../e2e/support/node-process.ts'
import { installForWindows, windowsNodeCommand } from './support/emulators.ts'
import { startMixedCluster } from './support/mixed-cluster.ts'

const SERVICE = `
import { defineService, method, z } from 'p2p-core/service'
export default defineService({
  name: 'typed',
  cleanup: ({ logger }) => logger.info('typed cleaned up'),
  methods: {
    platform: method({ description: 'Returns the platform', public: true, params: z.strictObject({}), result: z.string(), handler: (): string => process.platform }),
  },
})
`
const APP = `
const server = require('node:http').createServer((_, response) => response.end(process.platform))
server.listen(process.argv[2], '127.0.0.1')
process.on('SIGTERM', () => setTimeout(() => { console.log('app cleaned up'); process.exit() }, 500))
`

test('a Windows worker runs a TypeScript service and an npm app, stops them gracefully, and is upgraded', async (t) => {
  const cluster = await startMixedCluster(t)
  const { cwd, run } = cluster
  const logFile = join(cwd, 'guest.log')
  const log = async (): Promise<string> => (existsSync(logFile) ? readFileSync(logFile, 'utf8') : '')
  const deploy = (name: string, files: Record<string, string | object>): Promise<string> => {
    mkdirSync(join(cwd, name))
    for (const [file, content] of Object.entries(files)) {
      writeFileSync(join(cwd, name, file), typeof content === 'string' ? content : JSON.stringify(content))
    }
    return run('deploy', name, '--label', 'kind=guest')
  }
  installForWindows(join(cwd, 'installed'), packProgram(installedProgram(), cwd))
  cluster.startWorker([...windowsNodeCommand(cwd, logFile), 'installed/node_modules/p2p-core/bin/p2p.cjs'])
  await eventually(log, (text) => /^Joined/m.test(text))

  await deploy('typed', { 'manifest.json': { name: 'typed', version: '1.0.0' }, 'main.ts': SERVICE })
  assert.match(await run('call', 'typed/platform'), /win32/)
  const port = await freePort()
  await deploy('app', {
    'manifest.json': { name: 'app', version: '1.0.0', exec: { command: 'npm', args: ['start'] } },
    'package.json': { scripts: { start: `node server.cjs ${port}` } },
    'server.cjs': APP,
  })
  const page = (): Promise<string> => fetch(`http://127.0.0.1:${port}`).then((response) => response.text(), String)
  await eventually(page, (text) => text === 'win32')

  await run('stop', 'app')
  await eventually(log, (text) => text.includes('app cleaned up'))
  // The upgrade stops the other service and starts it again.
  await cluster.upgradeWorker()
  assert.match(await log(), /typed cleaned up/)
  await eventually(
    () => run('call', 'typed/platform').catch(String),
    (text) => text.includes('win32'),
  )
})
