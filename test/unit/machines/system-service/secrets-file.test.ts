import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { secretNames, secretsFileWith } from '../../../../src/machines/client/system-service/secrets-file.ts'

test("replaces secrets from the environment and keeps the file's other lines", (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'p2p-secrets-'))
  t.after(() => rmSync(directory, { recursive: true }))
  const file = join(directory, 'secrets.env')
  writeFileSync(file, '# ours\nP2P_PASSWORD="old"\nP2P_REDIS_URL="redis://r"\n')
  const environment = { P2P_PASSWORD: 'a "b" $c \\d', P2P_JOIN_TOKEN: 'P2P1-x', HOME: '/root' }
  assert.deepEqual(secretNames(environment), ['P2P_PASSWORD'])
  assert.equal(
    secretsFileWith(environment, file),
    '# ours\nP2P_REDIS_URL="redis://r"\nP2P_PASSWORD="a \\"b\\" \\$c \\\\d"\n',
  )
  assert.throws(() => secretsFileWith({ P2P_PASSWORD: 'a\nLD_PRELOAD=/x' }, file), { code: 'P2P_CLI_USAGE' })
})
