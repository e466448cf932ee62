import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NetworkError, StorageError } from '../../../src/base/errors.ts'
import { explainSystemError, isDiskFull, systemCode } from '../../../src/base/system/system-errors.ts'

function systemError(code: string, path?: string): Error {
  return Object.assign(new Error(`${code}: as the system says it`), { code, ...(path !== undefined && { path }) })
}

test('returns a code only for operating system errors', () => {
  assert.equal(systemCode(systemError('ENOENT')), 'ENOENT')
  assert.equal(systemCode(Object.assign(new Error('of another library'), { code: 42 })), undefined)
  assert.equal(systemCode({ code: 'ENOENT' }), undefined)
})

test('treats an exhausted quota as a full disk', () => {
  assert.ok(isDiskFull(systemError('ENOSPC')))
  assert.ok(isDiskFull(systemError('EDQUOT')))
  assert.equal(isDiskFull(systemError('EIO')), false)
})

test('explains a system error with its path and a fix', () => {
  const cases = [
    ['ENOSPC', 'P2P_STORAGE_FULL', /disk that holds \/state\/vault\. Free some space/],
    ['EDQUOT', 'P2P_STORAGE_FULL', /Free some space/],
    ['EROFS', 'P2P_STORAGE_PERMISSIONS', /\/state\/vault is on a read-only file system\. Remount it/],
    ['EACCES', 'P2P_STORAGE_PERMISSIONS', /Permission denied for \/state\/vault.*chown/],
    ['EPERM', 'P2P_STORAGE_PERMISSIONS', /chown/],
    ['EMFILE', 'P2P_STORAGE_FAILED', /ulimit -n/],
    ['ENFILE', 'P2P_STORAGE_FAILED', /LimitNOFILE/],
    ['EIO', 'P2P_STORAGE_FAILED', /I\/O error .* disk that holds \/state\/vault/],
  ] as const
  for (const [code, expected, says] of cases) {
    const cause = systemError(code, '/state/vault')
    const error = explainSystemError(cause, '/state')
    assert.ok(error instanceof StorageError, code)
    assert.equal(error.code, expected)
    assert.match(error.message, says)
    assert.equal(error.cause, cause)
  }
})

test('names the given location if the error has no path', () => {
  const error = explainSystemError(systemError('ENOSPC'), '/state')
  assert.match(String(error), /disk that holds \/state\./)
})

test('names a directory that cannot be created', () => {
  const cause = Object.assign(systemError('ENOENT', '/home/ada/.config/p2p'), { syscall: 'mkdir' })
  const error = explainSystemError(cause, '/home/ada')
  assert.match(String(error), /create directory \/home\/ada\/\.config\/p2p: .*read-only/)
})

test('returns other errors unchanged', () => {
  const ours = new NetworkError('P2P_NETWORK_NODE_UNKNOWN', 'no such node')
  const signal = systemError('EPERM')
  const missing = systemError('ENOENT', '/state/vault')
  for (const error of [ours, signal, missing, new Error('a bug'), 'text'])
    assert.equal(explainSystemError(error, '/state'), error)
})
