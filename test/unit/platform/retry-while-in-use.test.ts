import assert from 'node:assert/strict'
import { test } from 'node:test'
import { retryWhileInUse } from '../../../src/platform/system-files.ts'

/** Runs an operation that fails with `code` a number of times. */
function retried(platform: NodeJS.Platform, code: string, failures: number): Promise<void> {
  let left = failures
  const operation = async (): Promise<void> => {
    if (left-- > 0) throw Object.assign(new Error(code), { code })
  }
  return retryWhileInUse(operation, platform, async () => {})
}

test('retries on Windows until the file is released, but not forever', async () => {
  await assert.doesNotReject(retried('win32', 'EPERM', 3))
  await assert.rejects(retried('win32', 'EBUSY', Infinity), { code: 'EBUSY' })
})

test('does not retry other errors, or on other systems', async () => {
  await assert.rejects(retried('win32', 'ENOENT', 1), { code: 'ENOENT' })
  await assert.rejects(retried('linux', 'EPERM', 1), { code: 'EPERM' })
})
