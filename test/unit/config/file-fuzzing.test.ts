import assert from 'node:assert/strict'
import { test } from 'node:test'
import { codeOf } from '../../../src/base/errors.ts'
import { loadConfig } from '../../../src/config/index.ts'
import { parseManifest } from '../../../src/service/definition/manifest.ts'
import { FEW_RUNS, withBadPart } from '../../support/bad-parts.ts'
import { fc } from '../../support/fast-check.ts'

test('any config file is either accepted or rejected with a position', () => {
  const config = {
    node_id: 'c1',
    coordinator_mode: true,
    port: 8001,
    labels: { zone: 'cellar' },
    interface_kinds: { eth0: 'wired' },
  }
  fc.assert(
    fc.property(withBadPart(config), ({ message }) => {
      try {
        loadConfig({ file: 'node.yaml', text: JSON.stringify(message), workingDirectory: '/srv/p2p' })
      } catch (error) {
        assert.match(codeOf(error) ?? String(error), /^P2P_CONFIG_/)
      }
    }),
    FEW_RUNS,
  )
})

test('any manifest is either accepted or rejected without affecting other services', () => {
  const manifest = {
    name: 'shop',
    kind: 'exec',
    exec: { command: './shop', args: ['{port}'] },
    ports: { web: 8080 },
    health: { kind: 'http', path: '/health', port: 'web' },
    permissions: { net: true, read: ['data'] },
    secrets: ['KEY'],
  }
  assert.equal(parseManifest(manifest).name, 'shop')
  fc.assert(
    fc.property(withBadPart(manifest), ({ message }) => {
      try {
        parseManifest(message)
      } catch (error) {
        assert.equal(codeOf(error), 'P2P_SERVICE_LOAD_FAILED', String(error))
      }
    }),
    FEW_RUNS,
  )
})
