import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { stableNodePath } from '../../../../src/machines/client/system-service/install-plan.ts'

test("uses Homebrew's stable symlink if it points to this Node.js", (t) => {
  const prefix = realpathSync(mkdtempSync(join(tmpdir(), 'p2p-brew-')))
  t.after(() => rmSync(prefix, { recursive: true, force: true }))
  const [old, present] = ['26.9.0', '26.10.0'].map((version) => join(prefix, `Cellar/node/${version}/bin/node`))
  for (const node of [old, present] as string[]) {
    mkdirSync(dirname(node), { recursive: true })
    writeFileSync(node, '')
  }
  mkdirSync(join(prefix, 'opt'))
  symlinkSync('../Cellar/node/26.10.0', join(prefix, 'opt/node'))
  assert.equal(stableNodePath(present as string, ''), join(prefix, 'opt/node/bin/node'))
  assert.equal(stableNodePath(old as string, ''), old)
})

test('uses the executable itself if there is no stable symlink', () => {
  const folders = '/usr/local/bin:/home/ada/.nvm/versions/node/v26.10.0/bin'
  for (const node of ['/usr/bin/node', '/home/ada/.nvm/versions/node/v26.10.0/bin/node', '/snap/node/9999/bin/node']) {
    assert.equal(stableNodePath(node, folders), node)
  }
})
