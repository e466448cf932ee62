/* Runs setup's functions with the real apt-config, on a temporary directory in place of /etc. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { judgeSecurityUpdates } from '../../../../src/machines/client/doctor/updates-check.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

const skip = !existsSync('/usr/bin/apt-config') && 'no apt'
const PREAMBLE = `. ./machine.sh; . ./setup.sh; sync() { :; }
updates_config=$ROOT$updates_config restart_config=$ROOT$restart_config`

function createMachine(t: TestContext) {
  const root = temporaryDirectory(t)
  const parts = join(root, 'etc/apt/apt.conf.d')
  const env = { PATH: '/usr/bin:/bin', ROOT: root, APT_CONFIG: join(root, 'apt.conf') }
  mkdirSync(parts, { recursive: true })
  writeFileSync(env.APT_CONFIG, `Dir "${root}";`)

  const cwd = join(import.meta.dirname, '../../../../templates/install')
  const run = (line: string): string =>
    execFileSync('sh', ['-ec', `${PREAMBLE}\n${line}`], { cwd, env, encoding: 'utf8' }).trim()
  const write = (name: string, text: string): void => writeFileSync(join(parts, name), `${text}\n`)
  const doctor = (facts = {}): string =>
    judgeSecurityUpdates({
      settings: run('apt-config dump'),
      isInstalled: true,
      isTimerActive: true,
      hasDocker: true,
      ...facts,
    }).detail

  write(
    '50unattended-upgrades',
    'Unattended-Upgrade { Origins-Pattern { "o=Debian"; }; Package-Blacklist { "own"; }; };',
  )
  return { run, write, doctor }
}

test("setup turns security updates on, and adds to the administrator's exceptions", { skip }, (t) => {
  const { run, doctor } = createMachine(t)
  assert.equal(run('updates_state'), 'pending')
  assert.match(doctor(), /^off/)

  assert.notEqual(run('write_updates_config; updates_state'), 'pending')
  assert.match(run('apt-config dump Unattended-Upgrade'), /"containerd".*"own"/s)
  assert.match(doctor(), /^installed automatically, except Docker/)
  assert.match(doctor({ isInstalled: false }), /not installed/)
  assert.match(doctor({ isTimerActive: false }), /timer is not active/)
})

test("an administrator's settings win, and doctor reports them", { skip }, (t) => {
  const { run, write, doctor } = createMachine(t)
  run('write_updates_config')

  write('02periodic', 'APT::Periodic::Unattended-Upgrade "0";')
  assert.equal(run('updates_state'), 'disabled')
  assert.match(doctor(), /Unattended-Upgrade is 0/)

  write('02periodic', 'Unattended-Upgrade::Automatic-Reboot "true";')
  assert.match(doctor(), /reboot the machine/)

  write('02periodic', '#clear Unattended-Upgrade::Package-Blacklist;')
  assert.match(doctor(), /may restart every container/)

  write('01p2p-core-updates', '// Edited')
  assert.equal(run('write_updates_config; cat "$updates_config"'), '// Edited')
})
