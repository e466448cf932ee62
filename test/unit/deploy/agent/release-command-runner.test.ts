import assert from 'node:assert/strict'
import { once } from 'node:events'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { ReleaseCommandRunner } from '../../../../src/deploy/agent/release-command-runner.ts'
import type { Deployment } from '../../../../src/deploy/contract/deployment.ts'
import { RELEASE_COMMAND_OUTPUT } from '../../../../src/base/services/bounds.ts'
import type { ServiceSpec } from '../../../../src/runtime/index.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

test('masks secrets in the reported output, even across chunks and where a line is truncated', async () => {
  const padding = 'x'.repeat(RELEASE_COMMAND_OUTPUT.charactersMax - 4)
  const finished = Promise.withResolvers<void>()
  const runner = new ReleaseCommandRunner({
    clock: new ManualClock(),
    log: silentLogger,
    specOf: async () => ({ secrets: { key: 'canary-key' } }) as unknown as ServiceSpec,
    async run({ takeOutput }) {
      const stdout = Readable.from(['a can', `ary-key\n${padding}canary`, '-key'].map((text) => Buffer.from(text)))
      takeOutput(stdout, Readable.from([]))
      await once(stdout, 'close')
      finished.resolve()
      return { code: 0, signal: null }
    },
    lastRun: () => undefined,
    saveRun: async () => {},
    onChange: () => {},
  })
  runner.setTarget({ id: '1', deployment: { service: 'shop' } as Deployment })
  await finished.promise
  assert.deepEqual(runner.report()?.output?.lines, ['a [redacted]', `${padding}[red`])
  await runner.stop()
})

test('a migration that cannot connect to its database fails with the advice for that error', async () => {
  const saved = Promise.withResolvers<string | undefined>()
  const runner = new ReleaseCommandRunner({
    clock: new ManualClock(),
    log: silentLogger,
    specOf: async () => ({ manifest: {}, secrets: {}, uses: { db: 'shop-db:sql' } }) as unknown as ServiceSpec,
    async run({ takeOutput }) {
      const stderr = Readable.from([Buffer.from('Error: The server does not support SSL connections\n')])
      takeOutput(Readable.from([]), stderr)
      await once(stderr, 'close')
      return { code: 1, signal: null }
    },
    lastRun: () => undefined,
    saveRun: async ({ state, exit }) => void (state === 'failed' && saved.resolve(exit)),
    onChange: () => {},
  })
  runner.setTarget({ id: '1', deployment: { service: 'shop' } as Deployment })
  assert.match((await saved.promise) ?? '', /SSL connections \(The app insists on TLS, which db does not offer/)
  await runner.stop()
})
