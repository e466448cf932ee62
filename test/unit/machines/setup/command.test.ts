import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { isDestination, sshFailure, stepScript } from '../../../../src/machines/client/setup/ssh.ts'
import { fc } from '../../../support/fast-check.ts'
import { fakeUser } from '../../cli/fake-context.ts'

const skip = process.platform === 'win32'

test('refuses invalid arguments before it connects', { skip }, async (t) => {
  const user = fakeUser(t)
  const cases: [string[], RegExp][] = [
    [['root@a', 'root@a'], /named twice/],
    [['root@a;id'], /is not a machine/],
    [['a', '--without', 'nginx'], /docker, restic, bubblewrap, git/],
    [['a', '--coordinators', '2'], /1, 3, 5, 7/],
    [['a', '--email', 'ops'], /Invalid --email/],
    [['a', '--acme-directory', 'https://ca.example/dir'], /requires --email/],
    [['a', '--backup-to', 'nas'], /absolute path/],
    [['a', '--backup-to', '/tmp/backups'], /cannot keep files/],
    [['a', '--backup-to', 's3://key:secret@bucket'], /credentials are not allowed/],
    [['a', '--without-data'], /requires --replace/],
    [['a', '--replace', 'root@b'], /Invalid --replace/],
    [['a', '--replace', 'b', '--restore', '/mnt/nas'], /cannot be used together/],
    [['a', '--restore', 'nas'], /Invalid --restore.*absolute path/],
    [['a', '--restore', 's3://key:secret@bucket'], /credentials are not allowed/],
    [['a', '--admin', 'operator'], /Invalid --admin/],
    [['a', '--profile', '../x'], /Invalid profile/],
  ]
  for (const [args, message] of cases) {
    const { code, stderr } = await user.run('setup', ...args)
    assert.match(stderr, message)
    assert.equal(code, 2)
  }
  user.environment['P2P_USER_PASSWORD'] = 'short'
  assert.match((await user.run('setup', 'a')).stderr, /shorter than 12/)
})

test('accepts the destinations of ssh, but no option and no shell syntax', () => {
  for (const text of [
    'web-1',
    'root@10.0.0.1',
    'ada@corp@web.example',
    'root@2001:db8::1',
    'ssh://root@web:2222',
    'ssh://[::1]:22',
  ])
    assert.ok(isDestination(text), text)
  for (const text of ['', '-oProxyCommand=id', 'root@-x', 'a b', '$(id)@a', 'a\n', 'root@', 'root@web:2222'])
    assert.ok(!isDestination(text), text)
})

test('a value reaches the remote shell as text', { skip }, async () => {
  const pieces = fc.constantFrom("'", '"', '\\', '$(exit 3)', '`exit 3`', '\n', ';', '}', ' ', '*', '~', 'é', '#')
  const values = fc.sample(fc.string({ unit: pieces }), 50)
  const script = await stepScript('mark', Object.fromEntries(values.map((value, index) => [`v${index}`, value])))
  const print = `printf '%s\\0' ${values.map((_, index) => `"$v${index}"`).join(' ')}`
  const input = script.replace('step mark </dev/null', () => print)
  assert.deepEqual(execFileSync('sh', { input, encoding: 'utf8' }).split('\0').slice(0, -1), values)
})

test("explains ssh's failures", () => {
  assert.match(sshFailure('root@a', 255, 'root@a: Permission denied (publickey).\r\n').message, /ssh-copy-id root@a/)
  assert.match(
    sshFailure('root@a', 255, 'ssh: connect to host a port 22: Connection refused\r\n').message,
    /Connection refused/,
  )
  assert.equal(sshFailure('root@a', 1, 'Permission denied\n').code, 'P2P_CLI_TOOL_FAILED')
})
