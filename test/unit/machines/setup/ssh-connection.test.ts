import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import type { CliContext } from '../../../../src/client/context.ts'
import { SshConnection } from '../../../../src/machines/client/setup/ssh.ts'
import { nextChild } from '../../../support/next-child.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

test('a failure of ssh is reported even if its output cannot be read', {
  skip: process.platform === 'win32' && 'needs a POSIX shell',
}, async (t) => {
  const folder = temporaryDirectory(t, 'p2p-ssh-')
  writeFileSync(join(folder, 'ssh'), '#!/bin/sh\nexit 255\n', { mode: 0o755 })
  const cli = { environment: { PATH: folder }, input: {} } as unknown as CliContext
  const connection = new SshConnection(cli, 'machine.invalid', join(folder, 'socket'))
  void nextChild().then((child) => child.stdout?.destroy(new Error('read failed')))

  await assert.rejects(connection.open(), { code: 'P2P_CLI_UNREACHABLE' })
})
