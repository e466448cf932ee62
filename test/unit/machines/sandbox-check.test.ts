import assert from 'node:assert/strict'
import { mkdirSync, realpathSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { checkSandboxes } from '../../../src/machines/client/doctor/sandbox-check.ts'
import { loadConfig } from '../../../src/config/index.ts'
import { BUNDLE_MANIFEST_NAME } from '../../../src/bundles/archive/exclusions.ts'
import { systemTools } from '../../../src/runtime/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const skip = (await systemTools()).bwrap === undefined && 'needs bubblewrap'

test('p2p doctor warns about programs that refer to a hidden path without requesting it', { skip }, async (t) => {
  const root = realpathSync(temporaryDirectory(t, 'p2p-doctor-'))
  const prices = join(root, 'prices')
  const exec = { command: 'cat', args: [prices, '/etc/passwd', '{data}/tmp'] }
  const files = {
    prices: '',
    'services/local/manifest.json': JSON.stringify({ exec: { command: 'sh', args: ['run.sh'] } }),
    'services/local/run.sh': `cat "${prices}" >/dev/null`,
    'services/granted/manifest.json': JSON.stringify({ exec, permissions: { read: [prices] } }),
    [`state/bundles/digest/${BUNDLE_MANIFEST_NAME}`]: JSON.stringify({
      service: 'shop',
      version: '1.0.0',
      manifest: { exec },
    }),
  }
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), text)
  }
  const flags = { coordinator_mode: true, state_directory: 'state', services_directory: 'services' }
  const findings = await checkSandboxes(loadConfig({ flags, workingDirectory: root }))
  assert.deepEqual(
    findings.map(({ result, detail }) => `${result}: ${detail}`),
    ['local', 'shop 1.0.0'].map((name) => `warning: ${name} refers to ${prices}, which its sandbox hides`),
  )
  assert.ok(findings[0]?.remedy?.includes(`--grant read=${prices}`))
})
