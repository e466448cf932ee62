/* Nothing here loads a profile. The kernel's files are stand-ins, with labels as Ubuntu's kernels print them. */
import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { globSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { APPARMOR } from '../../../scripts/parts.ts'
import { APPARMOR_PROFILE } from '../../../src/machines/client/system-service/apparmor-profile.ts'
import { systemdUnit } from '../../../src/machines/client/system-service/systemd-unit.ts'
import { judgeSignals, type SignalOutcome } from '../../../src/runtime/containers/signal-probe.ts'
import { isBlockedByAppArmor, USERNS_LAUNCHER } from '../../../src/runtime/processes/apparmor.ts'
import { explainSandboxFailure } from '../../../src/runtime/processes/sandbox-failure.ts'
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

  // The parser compiles the attachment into an automaton, and shows the expression that it starts from.
  const dump = spawnSync(loader, [...parser, ...options, '--dump=rule-exprs'], {
    input: APPARMOR_PROFILE,
    encoding: 'utf8',
  })
  assert.ok(`${dump.stdout}${dump.stderr}`.includes(USERNS_LAUNCHER), 'the profile is attached to the launcher')
})

test('a label is restricted as long as it includes unconfined', (t) => {
  const proc = temporaryDirectory(t)
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(proc, path)), { recursive: true })
    writeFileSync(join(proc, path), `${text}\n`)
  }
  const isBlocked = (label: string, capabilities = '0000000000000400'): boolean => {
    write('self/attr/apparmor/current', label)
    write('self/status', `CapEff:\t${capabilities}`)
    return isBlockedByAppArmor(proc)
  }
  assert.equal(isBlocked('unconfined'), false, 'Debian has no restriction')

  write('sys/kernel/apparmor_restrict_unprivileged_userns', '1')
  assert.equal(isBlocked('unconfined'), true)
  assert.equal(isBlocked('p2p-core//&unconfined (unconfined)'), true)
  assert.equal(isBlocked('unconfined//&p2p-core (unconfined)'), true)
  assert.equal(isBlocked('p2p-core (unconfined)'), false)
  assert.equal(isBlocked('unconfined', '000001ffffffffff'), false, 'root is exempt')
})

test('AppArmor is named as the cause of a failed sandbox only where it applies', () => {
  const output = 'bwrap: setting up uid map: Permission denied'
  assert.match(explainSandboxFailure({ output, isBlocked: false }).reason, /installed, but fails \(bwrap: setting up/)
  assert.match(explainSandboxFailure({ output, isBlocked: true }).remedy, /^run "sudo p2p service install/)
  assert.match(explainSandboxFailure({ output: undefined, isBlocked: true }).remedy, /^install bubblewrap, and run/)
})

test("a stacked label explains a container's denied signal, and is no failure by itself", () => {
  const stacked = 'docker-default//&unconfined (enforce)'
  const verdict = (outcome: SignalOutcome): string => Object.values(judgeSignals(outcome, false)).join('; ')

  assert.equal(verdict({ step: 'signal-after-switch', label: stacked }), 'delivered')
  assert.match(
    verdict({ step: 'signal', error: 'EACCES', label: stacked }),
    /^denied; .* stacked label docker-default\/\/&unconfined; install Docker 29\.10\.1 or later, and reboot/,
  )
  assert.match(
    verdict({ step: 'signal-after-switch', error: 'EACCES', label: 'docker-default (enforce)' }),
    /^denied; .* after a switch of user .* AppArmor profile \(docker-default \(enforce\)\)/,
  )
  assert.match(verdict({ step: 'switch', error: 'EINVAL', label: stacked }), /^unknown; .* cannot switch its user/)
  assert.match(verdict({ step: 'signal', error: 'ETIMEDOUT', label: stacked }), /^unknown/)
})
