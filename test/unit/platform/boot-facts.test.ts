import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { release } from 'node:os'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { needsReboot } from '../../../src/platform/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

test('a machine needs a reboot if its packages say so, or it has received another kernel', async (t) => {
  const withFiles = (...paths: string[]): Promise<boolean> => {
    const root = temporaryDirectory(t, 'p2p-boot-')
    for (const path of paths) {
      mkdirSync(dirname(join(root, path)), { recursive: true })
      writeFileSync(join(root, path), '')
    }
    return needsReboot(root)
  }
  const running = `boot/vmlinuz-${release()}`
  assert.deepEqual(await Promise.all([withFiles(), withFiles(running), withFiles('boot/vmlinuz-99')]), [
    false,
    false,
    false,
  ])
  assert.deepEqual(await Promise.all([withFiles('run/reboot-required'), withFiles(running, 'boot/vmlinuz-99')]), [
    true,
    true,
  ])
})
