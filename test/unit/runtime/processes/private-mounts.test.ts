import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { chmodSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { confinedCommand } from '../../../../src/runtime/processes/confinement.ts'
import { closedDirectoryAbove } from '../../../../src/runtime/processes/private-mounts.ts'
import { chownTree, makeWorldReadable, programUser } from '../../../../src/runtime/processes/program-user.ts'
import { findCommand, systemTools } from '../../../../src/runtime/processes/system-tools.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

// These mounts are for machines without bubblewrap, so the search for tools must not find it.
const PATH = process.env['PATH']
const programs = temporaryDirectory({ after })
for (const name of ['setpriv', 'unshare', 'mount', 'true']) {
  const path = findCommand(name, '/')
  if (path !== undefined) symlinkSync(path, join(programs, name))
}
process.env['PATH'] = programs
const tools = await systemTools()
process.env['PATH'] = PATH
const skip = tools.unshareMounts === undefined && 'this machine allows no mount namespaces'

/** Creates a service's folder and data inside a directory that only its owner can enter. */
function state(t: { after(fn: () => void): void }) {
  const stateDirectory = temporaryDirectory(t, 'p2p-mounts-')
  const folder = join(stateDirectory, 'a/folder')
  const dataDirectory = join(stateDirectory, 'b/data')
  for (const directory of [folder, dataDirectory]) mkdirSync(directory, { recursive: true, mode: 0o700 })
  writeFileSync(join(folder, 'page'), 'hello', { mode: 0o400 })
  writeFileSync(join(stateDirectory, 'key'), 'secret')
  chmodSync(stateDirectory, 0o700)
  const permissions = { net: true, childProcess: true, read: [], write: [] }
  return { permissions, folder, dataDirectory, stateDirectory, program: [], isFolderLocked: true }
}

/**
 * Runs a shell script in the folder.
 * @returns its combined stdout and stderr
 */
function run(confinement: Parameters<typeof confinedCommand>[1], script: string, closed?: string): string {
  const machine = { tools, sandbox: undefined, cwd: confinement.folder, closed }
  const [command, ...args] = confinedCommand(['/bin/sh', '-c', `exec 2>&1; ${script}; true`], confinement, machine)
  return execFileSync(command as string, args, { cwd: confinement.folder, encoding: 'utf8' })
}

test('lets a program write to its data directory but not to its own folder', { skip }, (t) => {
  const service = state(t)
  assert.match(run(service, 'echo x >kept'), /Read-only file system/)
  assert.equal(run(service, `echo x >${service.dataDirectory}/kept; cat page`), 'hello')
  assert.equal(readFileSync(join(service.dataDirectory, 'kept'), 'utf8'), 'x\n')
})

test("shows another user's program only its folder and data inside an inaccessible directory", {
  skip: skip || (process.getuid?.() !== 0 && 'only root can become another user'),
}, async (t) => {
  const service = state(t)
  const user = await programUser('nobody')
  assert.ok(user)
  await chownTree(user, service.dataDirectory)
  await makeWorldReadable(service.folder)
  const closed = closedDirectoryAbove(service.folder)
  assert.equal(closed, service.stateDirectory)
  const script = `id -un; cat page; echo x >${service.dataDirectory}/kept; ls ${service.stateDirectory}; echo x >new`
  assert.match(run({ ...service, user }, script, closed), /^nobody\nhelloa\nb\n.*Read-only file system\n$/)
  assert.equal(readFileSync(join(service.dataDirectory, 'kept'), 'utf8'), 'x\n')
  await assert.rejects(programUser('no-such-user'), {
    code: 'P2P_SERVICE_START_FAILED',
    message: /no-such-user does not exist/,
  })
})
