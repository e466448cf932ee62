import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { copyFileSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { type TestContext, test } from 'node:test'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const root = resolve(import.meta.dirname, '../../..')
const skip = process.platform !== 'linux' && 'the launcher is for Linux'

/** Lays out a standalone installation (without npm) that uses `node` as its Node.js. */
function layOut(t: TestContext, node: string | Buffer): { directory: string; launcher: string } {
  const directory = temporaryDirectory(t, 'p2p-launcher-')
  const launcher = join(directory, 'p2p core/bin/p2p')
  mkdirSync(join(directory, 'p2p core/bin'), { recursive: true })
  mkdirSync(join(directory, 'p2p core/lib'))
  copyFileSync(join(root, 'bin/p2p.sh'), launcher)
  symlinkSync(root, join(directory, 'p2p core/lib/p2p-core'))
  const target = join(directory, 'p2p core/lib/node')
  if (typeof node === 'string') symlinkSync(node, target)
  else writeFileSync(target, node, { mode: 0o755 })
  return { directory, launcher }
}

function run(command: string, cwd = '/'): { status: number | null; stdout: string; stderr: string } {
  return spawnSync(command, ['--version'], { cwd, encoding: 'utf8' })
}

test('the launcher works through symlinks and from any directory', { skip }, (t) => {
  const { directory, launcher } = layOut(t, process.execPath)
  symlinkSync('p2p core/bin/p2p', join(directory, 'relative'))
  symlinkSync(join(directory, 'relative'), join(directory, 'absolute'))
  for (const [command, cwd] of [
    [launcher, '/'],
    [join(directory, 'absolute'), '/'],
    ['./relative', directory],
    ['./p2p', join(directory, 'p2p core/bin')],
  ] as const) {
    const { status, stdout, stderr } = run(command, cwd)
    assert.match(stdout, /^\d+\.\d+\.\d+\n$/, `${command}: ${stderr}`)
    assert.equal(status, 0)
  }
})

test('refuses to start a build for another CPU architecture and names the right build', { skip }, (t) => {
  const program = readFileSync('/bin/true')
  const x64 = 0x3e
  const arm64 = 0xb7
  const other = program[18] === x64 ? arm64 : x64
  program[18] = other
  const { status, stdout, stderr } = run(layOut(t, program).launcher)
  assert.equal(status, 1)
  assert.equal(stdout, '')
  assert.match(stderr, other === arm64 ? /^p2p: .*for Linux on arm64, but this machine/ : /^p2p: .*for Linux on x64/)
  assert.match(stderr, /Install the matching build\.\n$/)
})

test('the launcher reports an outdated glibc or a missing library, with the fix', { skip }, (t) => {
  const program = readFileSync('/bin/true')
  const wanted = /GLIBC_2\.(?:[1-9]\d)/.exec(program.toString('latin1'))
  assert.ok(wanted, 'the binary requires a glibc version')
  program.write('GLIBC_9', wanted.index, 'latin1')
  const old = run(layOut(t, program).launcher)
  assert.equal(old.status, 1)
  assert.match(
    old.stderr,
    /^p2p: glibc 2\.28 or later is required, but this machine has glibc 2\.\d+\. Use a newer system/,
  )

  const lacking = readFileSync('/bin/true')
  lacking.write('libz', lacking.indexOf('libc.so.6'), 'latin1')
  const { status, stderr } = run(layOut(t, lacking).launcher)
  assert.equal(status, 1)
  assert.match(stderr, /^p2p: missing libraries: libz\.so\.6\. Install them with "apt install libatomic1/)
})

test('a launcher without its lib directory reports an incomplete installation', { skip }, (t) => {
  const { directory, launcher } = layOut(t, process.execPath)
  rmSync(join(directory, 'p2p core/lib'), { recursive: true })
  const { status, stderr } = run(launcher)
  assert.equal(status, 1)
  assert.match(stderr, /^p2p: the installation is incomplete: .*Reinstall P2P Core\.\n$/)
})
