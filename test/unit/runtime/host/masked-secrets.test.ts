import assert from 'node:assert/strict'
import { mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { inspect } from 'node:util'
import { RpcError } from '../../../../src/base/errors.ts'
import type { Logger } from '../../../../src/base/logging/log.ts'
import { SecretMask } from '../../../../src/base/secrets/secret-mask.ts'
import type { ServiceSpec } from '../../../../src/runtime/service-spec.ts'
import { CallCounter } from '../../../../src/runtime/drivers/call-counter.ts'
import { serviceVariables } from '../../../../src/runtime/drivers/service-variables.ts'
import { call, startNode } from '../../service/support/node.ts'

const MAIN = `import { defineService, method, ServiceError } from 'p2p-core/service'
const keys = []
const open = (handler) => method({ description: 'Reveals the keys', public: true, handler })
export default defineService({
  name: 'shop',
  version: '1.0.0',
  description: 'Reveals every key that it has received',
  initialize(service) {
    keys.push(service.secrets.key)
    if (service.config.isBroken) throw new Error('start ' + keys)
  },
  reconfigure(service) {
    keys.push(service.secrets.key)
  },
  methods: {
    refuse: open(() => { throw new ServiceError('REFUSED', 'refuse ' + keys, { keys }) }),
    crash: open(() => { throw new Error('crash ' + keys) }),
    report: open((_params, { service }) => {
      service.logger.info('log ' + keys, { keys })
      service.reportHealth('failing', 'health ' + keys)
    }),
  },
})`

const SPEC: ServiceSpec = {
  name: 'shop',
  version: '1.0.0',
  folder: '',
  kind: 'inline',
  instances: 1,
  manifest: { reload: 'signal' },
  permissions: { net: false, childProcess: false, read: [], write: [] },
  config: {},
  secrets: { key: 'canary-one' },
}

async function start(t: TestContext) {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'p2p-masked-')))
  writeFileSync(join(folder, 'main.js'), MAIN)
  const lines: unknown[] = []
  const write = (...line: unknown[]): void => void lines.push(line)
  const log: Logger = { debug: write, info: write, warning: write, error: write, critical: write, child: () => log }
  const node = await startNode({ log })
  t.after(async () => {
    await node.manager.stop()
    rmSync(folder, { recursive: true })
  })
  const { host } = node.manager
  return {
    node,
    deploy: (changes: Partial<ServiceSpec>) => host.deploy({ ...SPEC, folder, ...changes }),
    shown: () => inspect([lines, host.states()], { depth: null }),
  }
}

test('masks the current and the previous value in logs, health and the errors of methods', async (t) => {
  const { node, deploy, shown } = await start(t)
  await deploy({})
  await deploy({ secrets: { key: 'canary-two' } })
  await assert.rejects(call(node, 'shop/refuse'), {
    message: 'refuse [redacted],[redacted]',
    details: { method: 'shop/refuse', keys: ['[redacted]', '[redacted]'], reason: 'REFUSED' },
  })
  await assert.rejects(call(node, 'shop/crash'), { code: 'P2P_RPC_SERVICE_FAILED' })
  await call(node, 'shop/report')
  for (const source of ['crash', 'log', 'health'])
    assert.ok(shown().includes(`${source} [redacted],[redacted]`), source)
  assert.doesNotMatch(shown(), /canary/)
})

test('masks a start error', async (t) => {
  const { deploy, shown } = await start(t)
  await assert.rejects(deploy({ config: { isBroken: true } }), /start \[redacted]/)
  assert.doesNotMatch(shown(), /canary/)
})

test("masks the errors of calls and streams that a service's process returns", async () => {
  const calls = new CallCounter(new SecretMask(['canary']))
  const error = new RpcError('P2P_RPC_SERVICE_FAILED', 'got canary')
  const masked = { code: 'P2P_RPC_SERVICE_FAILED', message: 'got [redacted]' }
  await assert.rejects(new Promise((resolve, reject) => calls.begin({ resolve, reject }).reject(error)), masked)
  const failing = { [Symbol.asyncIterator]: () => ({ next: () => Promise.reject(error) }) }
  const stream = await new Promise((resolve, reject) => calls.begin({ resolve, reject }).resolve(failing))
  await assert.rejects((stream as AsyncIterable<unknown>)[Symbol.asyncIterator]().next(), masked)
})

test('rejects a variable with a null character without quoting it', () => {
  const spec = { ...SPEC, manifest: { env: { KEY: '{secret:key}' } }, secrets: { key: 'canary\0' } }
  const values = { ports: {}, instance: '1', config: {}, secrets: spec.secrets, files: {}, uses: {} }
  assert.throws(
    () => serviceVariables(spec, values),
    ({ message }: Error) => message.startsWith('The value of KEY contains a null') && !message.includes('canary'),
  )
})
