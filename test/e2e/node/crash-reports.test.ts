/* Crashes real processes on purpose. Each crash must reach the file from which the runner fails a test. */
import assert from 'node:assert/strict'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { CRASH_FILE_VARIABLE } from '../../../src/platform/os/index.ts'
import { eventually, freePort, makeHome, p2p, startNode } from '../support/node-process.ts'

/** Loaded into the shim, the node and commands. Two signals that they do not use cause the two kinds of crash. */
const FAULTS = `
process.on('SIGURG', () => void Promise.reject(new Error('planted rejection')))
process.on('SIGWINCH', () => { throw new Error('planted exception') })
if (process.argv.includes('nodes')) process.once('beforeExit', () => process.emit('SIGWINCH'))`

const SERVICE = `
import { defineService } from 'p2p-core/service'
void Promise.reject(new Error('planted in a service'))
export default defineService({ name: 'careless', methods: {} })`

function prepare(t: TestContext) {
  const home = makeHome(t)
  const crashFile = join(home.directory, 'crashes')
  const faults = join(home.directory, 'faults.mjs')
  writeFileSync(crashFile, '')
  writeFileSync(faults, FAULTS)

  const env = { [CRASH_FILE_VARIABLE]: crashFile, NODE_OPTIONS: `--import=${pathToFileURL(faults).href}` }
  const reported = (pattern: RegExp) =>
    eventually(
      async () => readFileSync(crashFile, 'utf8'),
      (text) => pattern.test(text),
    )
  return { home, cwd: home.directory, env, reported }
}

test("a service's rejection, a node's rejection and a node's exception are reported", async (t) => {
  const { home, cwd, env, reported } = prepare(t)
  mkdirSync(join(cwd, 'dist/services/careless'))
  writeFileSync(join(cwd, 'dist/services/careless/main.js'), SERVICE)
  const config = { coordinator_mode: true, bind_address: '127.0.0.1', port: await freePort() }
  const node = startNode(t, home.config('one', config), { cwd, env })
  await node.ready()
  await reported(/service careless#\d+: .*planted in a service/)

  node.kill('SIGURG')
  await reported(/node: Error: planted rejection/)

  node.kill('SIGWINCH')
  await reported(/p2p: Error: planted exception/)
  assert.notEqual(await node.exited, 0)
})

test("the shim's crash is reported", { skip: process.platform !== 'linux' }, async (t) => {
  const { home, cwd, env, reported } = prepare(t)
  const config = { coordinator_mode: true, bind_address: '127.0.0.1', port: await freePort() }
  const shim = startNode(t, home.config('one', config), { cwd, env, isAlone: true })
  await new Promise<void>((resolve) => shim.whenWritten(/Ready:/, resolve))

  shim.kill('SIGURG')
  await reported(/shim: Error: planted rejection/)
})

test('the crash of a command that was going to fail anyway is reported', async (t) => {
  const { cwd, env, reported } = prepare(t)
  await p2p(['nodes'], { cwd, env })
  await reported(/p2p: Error: planted exception/)
})
