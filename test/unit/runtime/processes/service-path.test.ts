import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { ownNodeFiles, packageManagerAdvice, servicePath } from '../../../../src/runtime/processes/service-path.ts'

const skip = process.platform === 'win32'

test("appends the node's Node.js to PATH once", { skip }, () => {
  assert.equal(servicePath('/a:/b', ['/state/nodejs', '/opt/p2p-core/lib']), '/a:/b:/state/nodejs:/opt/p2p-core/lib')
  assert.equal(servicePath('/a:/b', ['/a']), '/a:/b')
  assert.equal(servicePath('', ['/opt']), '/usr/local/bin:/usr/bin:/bin:/opt')
})

test('lets env find that Node.js on a machine without another, including in a sandbox', { skip }, () => {
  const env = { PATH: servicePath('/nowhere') }
  const found = execFileSync('/usr/bin/env', ['node', '--print', 'process.execPath'], { env, encoding: 'utf8' })
  assert.equal(found.trim(), process.execPath)
  assert.equal(ownNodeFiles()[0], process.execPath)
  assert.deepEqual(ownNodeFiles('/removed/bin/node'), [])
})

test('suggests node --run if npm is missing', () => {
  assert.match(packageManagerAdvice('npm') ?? '', /node --run start/)
  assert.equal(packageManagerAdvice('python3'), undefined)
})
