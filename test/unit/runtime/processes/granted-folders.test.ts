import assert from 'node:assert/strict'
import { test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import type { ServiceSpec } from '../../../../src/runtime/index.ts'
import { GrantedFolders } from '../../../../src/runtime/processes/granted-folders.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

test('remembers granted folders after a restart, but not the paths that a manifest picks for reading', (t) => {
  const state = temporaryDirectory(t, 'p2p-granted-')
  const permissions = { net: false, childProcess: false, read: ['/etc/nginx'], write: ['/opt/uploads'] }
  const spec: Partial<ServiceSpec> = {
    folder: '/app',
    permissions,
    granted: { read: ['/app', '/etc'], write: ['/opt'] },
  }
  new GrantedFolders(silentLogger, state).add(spec as ServiceSpec)
  assert.deepEqual(new GrantedFolders(silentLogger, state).paths, { read: ['/etc'], write: ['/opt', '/opt/uploads'] })
})
