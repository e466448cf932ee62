import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import {
  configurationOfUnit,
  SERVICE_NAME,
  SERVICE_USER,
  systemdUnit,
  type SystemdUnitOptions,
} from '../../../../src/machines/client/system-service/systemd-unit.ts'

const OPTIONS: SystemdUnitOptions = {
  command: [process.execPath, '/opt/p2p/bin/p2p.cjs'],
  configurationFile: '/etc/p2p/node.yaml',
  user: SERVICE_USER,
  writablePaths: ['/var/lib/p2p'],
}

const lineOf = (unit: string, name: string): string | undefined =>
  unit.split('\n').find((line) => line.startsWith(`${name}=`))

test('escapes characters in paths that are special to systemd', () => {
  const unit = systemdUnit({
    ...OPTIONS,
    configurationFile: '/srv/our team/100%/$HOME "x".yaml',
    writablePaths: ['/srv/our team/data', '/srv/100%'],
  })
  assert.equal(
    lineOf(unit, 'ExecStart'),
    `ExecStart=${process.execPath} /opt/p2p/bin/p2p.cjs --config "/srv/our team/100%%/$$HOME \\"x\\".yaml"`,
  )
  assert.equal(lineOf(unit, 'ConditionFileNotEmpty'), 'ConditionFileNotEmpty=/srv/our team/100%%/$HOME "x".yaml')
  assert.equal(configurationOfUnit(unit), '/srv/our team/100%/$HOME "x".yaml')
  assert.equal(lineOf(unit, 'ReadWritePaths'), 'ReadWritePaths=-"/srv/our team/data" -/srv/100%%')
})

test('rejects a path that contains a newline', () => {
  for (const path of ['/srv/a\nExecStartPre=/bin/sh', '/srv/\u0000', '/srv/\r']) {
    assert.throws(() => systemdUnit({ ...OPTIONS, configurationFile: path }), { code: 'P2P_CLI_USAGE' })
    assert.throws(() => systemdUnit({ ...OPTIONS, writablePaths: [path] }), { code: 'P2P_CLI_USAGE' })
  }
})

test('grants only the capability to bind ports below 1024', () => {
  const unit = systemdUnit(OPTIONS)
  assert.equal(lineOf(unit, 'AmbientCapabilities'), 'AmbientCapabilities=CAP_NET_BIND_SERVICE')
  assert.equal(lineOf(unit, 'CapabilityBoundingSet'), 'CapabilityBoundingSet=CAP_NET_BIND_SERVICE')
})

const hasAnalyze = spawnSync('systemd-analyze', ['--version'], { stdio: 'ignore' }).status === 0

test('passes systemd-analyze verify', { skip: !hasAnalyze && 'there is no systemd-analyze' }, (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'p2p-unit-'))
  t.after(() => rmSync(directory, { recursive: true }))
  const file = join(directory, `${SERVICE_NAME}.service`)
  writeFileSync(file, systemdUnit({ ...OPTIONS, environmentFile: '/etc/p2p/secrets.env' }))
  // systemd-analyze exits with 1 on an error, but only warns about unknown keys.
  const warnings = execFileSync('sh', ['-c', 'systemd-analyze verify --man=no "$1" 2>&1', 'sh', file], {
    encoding: 'utf8',
  })
  assert.doesNotMatch(warnings, /p2p\.service:/)
})
