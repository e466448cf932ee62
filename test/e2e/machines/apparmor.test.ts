/* Nothing here loads a profile. The kernel's files are stand-ins, and bubblewrap is a script that fails as it does under AppArmor. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { chmodSync, globSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { APPARMOR } from '../../../scripts/parts.ts'
import { checkConfinement } from '../../../src/machines/client/doctor/machine-checks.ts'
import { nodeTools } from '../../../src/machines/client/doctor/node-tools.ts'
import { APPARMOR_PROFILE } from '../../../src/machines/client/system-service/apparmor-profile.ts'
import { systemdUnit } from '../../../src/machines/client/system-service/systemd-unit.ts'
import { isBlockedByAppArmor, trySandbox } from '../../../src/runtime/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { isLeftOut } from '../support/left-out.ts'

test('AppArmor 4 compiles the profile that the unit selects', { skip: isLeftOut('apparmor_parser') }, () => {
  const [loader = ''] = globSync(join(APPARMOR, 'usr/lib/*/ld-linux-*'))
  const base = join(APPARMOR, 'etc/apparmor.d')
  const features = join(base, 'abi/4.0')
  const parser = [
    '--library-path',
    dirname(loader),
    join(APPARMOR, 'usr/sbin/apparmor_parser'),
    '--config-file=/dev/null',
  ]
  const options = ['--skip-kernel-load', '--skip-cache', '--base', base, '--kernel-features', features]
  const parse = (input: string, ...more: string[]): string =>
    execFileSync(loader, [...parser, ...options, ...more], { input, encoding: 'utf8', stdio: 'pipe' })
  parse(APPARMOR_PROFILE, '--warn=rule-not-enforced', '--Werror')
  assert.throws(() => parse(APPARMOR_PROFILE.replace('userns,', 'usernss,')), /syntax error/)
  const unit = systemdUnit({ command: ['/p2p'], configurationFile: '/node.yaml', user: 'p2p', writablePaths: [] })
  assert.ok(unit.includes(`\nAppArmorProfile=-${parse(APPARMOR_PROFILE, '--names')}`))
})

test('p2p doctor says why the sandbox fails for the node', { skip: process.platform !== 'linux' }, async (t) => {
  const root = temporaryDirectory(t)
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), text, { mode: 0o755 })
  }
  const asProcess = (pid: number | 'self', profile: string, capabilities: string): void => {
    write(`${pid}/attr/apparmor/current`, `${profile}\n`)
    write(`${pid}/status`, `CapEff:\t${capabilities}\n`)
  }
  const advice = async (pid: number): Promise<string> =>
    checkConfinement('linux', await nodeTools({ pid }, root))
      .map(({ result, detail, remedy }) => `${result}: ${detail}; ${remedy}`)
      .join('\n')
  chmodSync(root, 0o755)
  process.env['PATH'] = join(root, 'bin')
  assert.partialDeepStrictEqual(await trySandbox([], false), { isInstalled: false, remedy: 'install bubblewrap' })
  assert.match((await trySandbox([], true))?.remedy ?? '', /^install bubblewrap, and run "sudo p2p service install/)

  write('bin/bwrap', '#!/bin/sh\necho "bwrap: setting up uid map: Permission denied" >&2; exit 1\n')
  write('bin/setpriv', '#!/bin/sh\nshift 4; exec "$@"\n')
  asProcess(1, 'unconfined', '0000000000000400')
  asProcess(2, 'p2p-core (unconfined)', '0000000000000400')
  asProcess('self', 'unconfined', '000001ffffffffff')
  assert.equal(isBlockedByAppArmor(1, root), false)
  assert.match((await trySandbox([], false))?.reason ?? '', /is installed, but fails \(bwrap: setting up uid map/)
  assert.doesNotMatch(await advice(1), /install bubblewrap/)

  write('sys/kernel/apparmor_restrict_unprivileged_userns', '1\n')
  assert.match(
    await advice(1),
    /^warning: .*because AppArmor denies bubblewrap and unshare.*; run "sudo p2p service install/s,
  )
  asProcess('self', 'unconfined', '0000000000000000')
  assert.match(await advice(2), /^ok: enforced by bubblewrap[^\n]*$/)

  asProcess('self', 'unconfined', '000001ffffffffff')
  write('bin/bwrap', '#!/bin/sh\n')
  assert.match(await advice(1), /^ok: .*\nwarning: it may deny unshare/)
})
