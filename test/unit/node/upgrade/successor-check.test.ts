import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { loadConfig } from '../../../../src/config/index.ts'
import { problemOfSuccessor } from '../../../../src/node/upgrade/successor-check.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

const VALID = 'bind_address: 127.0.0.1\n'

/** Checks a changed config file of a worker that was started with `--coord`. @param code the main module of the next release */
function check(t: TestContext, text: string, code?: string): Promise<string | undefined> {
  const folder = temporaryDirectory(t, 'p2p-successor-')
  const sources = { file: 'node.yaml', workingDirectory: folder, flags: { coordinator_addresses: ['127.0.0.1:8001'] } }
  const config = loadConfig({ ...sources, text: VALID })
  writeFileSync(join(folder, 'node.yaml'), text)
  mkdirSync(join(folder, 'dist'))
  writeFileSync(join(folder, 'dist/index.js'), code ?? '')
  return problemOfSuccessor(
    config,
    sources,
    code === undefined ? undefined : { folder, version: '9.0.0', node: process.execPath },
  )
}

test('names the line that would keep the next process from starting', async (t) => {
  const server = createServer().listen(0, '127.0.0.1')
  t.after(() => server.close())
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  assert.equal(await check(t, VALID), undefined)
  assert.match((await check(t, `${VALID}prot: 1\n`)) ?? '', /^node\.yaml:2:1: /)
  assert.match((await check(t, `${VALID}node_id: other\n`)) ?? '', /^node\.yaml:2:\d+: node_id has changed/)
  assert.match(
    (await check(t, `${VALID}port: ${port}\n`)) ?? '',
    /^node\.yaml:2:\d+: port \d+ .* in use\. .* change port$/,
  )
  assert.match((await check(t, `${VALID}dns_port: ${port}\n`)) ?? '', /^node\.yaml:2:\d+: .* change dns_port$/)
})

test('asks the next release, and gives it the flags too', async (t) => {
  assert.equal(await check(t, VALID, 'export const loadConfig = () => {}'), undefined)
  const stricter =
    'export function loadConfig({ file, flags }) { throw new Error([file, flags.coordinator_addresses].join()) }'
  assert.equal(await check(t, VALID, stricter), 'version 9.0.0 cannot start: node.yaml,127.0.0.1:8001')
  assert.equal(await check(t, VALID, 'process.exit(3)'), 'version 9.0.0 cannot start: its check failed (3)')
})
