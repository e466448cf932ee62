import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Installation, staleParts } from '../../../../src/machines/client/system-service/stale-parts.ts'
import { UNIT_REVISION } from '../../../../src/machines/client/system-service/systemd-unit.ts'
import { systemd } from '../../../../src/machines/client/system-service/systemd.ts'

const DEBIAN = '/usr/lib/p2p-core/lib/p2p-core'
const ARCHIVE = '/opt/p2p-core/lib/p2p-core'
const NPM = '/usr/local/lib/node_modules/p2p-core'
const text = systemd.define({
  command: ['node', 'p2p'],
  configurationFile: '/etc/node.yaml',
  user: 'p2p',
  writablePaths: ['/srv'],
})
const UNIT = { file: systemd.file, text, revision: UNIT_REVISION }
const OLD_UNIT = { ...UNIT, text: text.replace(/^OOMScoreAdjust=.*/m, 'RestrictSUIDSGID=yes'), revision: undefined }
const CURRENT: Installation = {
  running: '3.6.0',
  installedAtStart: '3.6.0',
  installed: { folder: DEBIAN, version: '3.6.0' },
  debianVersion: '3.6.0',
  unit: UNIT,
}

const found = (change: Partial<Installation>): string =>
  staleParts({ ...CURRENT, ...change })
    .map(({ part, detail, remedy }) => `${part}: ${detail}; ${remedy}`)
    .join('\n')
const withCommand = (folder: string, version: string) => ({
  installedAtStart: version,
  installed: { folder, version },
  debianVersion: undefined,
})

test('finds nothing in a current installation, or in what the user has written', () => {
  assert.equal(found({}), '')
  assert.equal(found({ unit: undefined }), '')
  assert.equal(found({ unit: { ...UNIT, text: text.replace('[Install]', 'LimitNOFILE=9999\n[Install]') } }), '')
  assert.equal(
    found({ unit: { ...OLD_UNIT, text: '[Service]\nExecStart=/usr/bin/p2p --config /etc/node.yaml\n' } }),
    '',
  )
  assert.equal(found({ installedAtStart: '3.5.0' }), '', 'the command was updated after p2p upgrade')
})

test('names the settings of an outdated unit', () => {
  assert.match(
    found({ unit: OLD_UNIT }),
    /^unit: .* in OOMScoreAdjust, RestrictSUIDSGID; run: sudo \/usr\/bin\/p2p service install --config \/etc\/node\.yaml\. /,
  )
})

test('asks for a restart if the unit has changed since the service started', () => {
  assert.match(found({ unit: { ...UNIT, revision: undefined } }), /^unit: .* systemctl restart p2p\. /)
})

test('updates an older command the way that it was installed, and before it writes the unit', () => {
  assert.match(found(withCommand(DEBIAN, '3.5.0')), /^command: .* sudo apt install \.\/p2p-core_3\.6\.0_\w+\.deb$/)
  assert.match(found(withCommand(NPM, '3.5.0')), /^command: .* npm install --global \.\/p2p-core-3\.6\.0\.tgz$/)
  assert.match(
    found({ ...withCommand(ARCHIVE, '3.4.0'), unit: OLD_UNIT }),
    /^unit: .* sudo tar -xzf p2p-core-3\.6\.0-linux-\w+\.tar\.gz -C \/opt && sudo \/opt\/p2p-core\/bin\/p2p service install/m,
  )
})

test('does not judge the unit of a newer command after a downgrade', () => {
  assert.match(found({ ...withCommand(NPM, '3.7.0'), unit: OLD_UNIT }), /^command: .* to 3\.7\.0 with p2p upgrade$/)
})

test('asks for a reload if another release was installed under the running node', () => {
  assert.match(found({ installed: { folder: DEBIAN, version: '3.7.0' } }), /^release: .* p2p service reload$/)
})

test('finds a unit that hides a newer Debian package', () => {
  const other = withCommand(ARCHIVE, '3.6.0')
  assert.match(found({ ...other, debianVersion: '3.7.0' }), /^unit: .* hides .* sudo \/usr\/bin\/p2p service install/)
  assert.equal(found({ ...other, debianVersion: '3.5.0' }), '')
})
