import assert from 'node:assert/strict'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { PORTS_UNIT_FILE } from '../../../src/machines/client/system-service/ports-unit.ts'
import { isLeftOut } from '../support/left-out.ts'
import { bootMachine } from '../support/machine.ts'
import { eventually } from '../support/node-process.ts'

const skip = (isLeftOut('systemd-nspawn') || isLeftOut('network namespaces')) && 'no machine can be booted here'
const CONFIGURATION = '/srv/team/config/coordinator.yaml'
/** `sleep` inherits a socket that listens on a port which the manifest does not list. */
const PROGRAM = '$^F = 9; $s = IO::Socket::INET->new(LocalPort => 9100, Listen => 1) or die; exec "sleep", 4321'
/** Closes one end of a connection silently, with TCP_REPAIR, and empties the firewall. It exits once the other end has been reset. */
const FLUSH_WITH_HALF_OPEN = `$server = IO::Socket::INET->new(LocalAddr => "127.0.0.1:61500", Listen => 1) or die;
  $client = IO::Socket::INET->new("127.0.0.1:61500") or die;
  $accepted = $server->accept; setsockopt($accepted, 6, 19, 1) or die; close $accepted;
  system "/usr/sbin/nft flush ruleset"; alarm 90; die if defined sysread $client, $_, 1`
const FILES = {
  [CONFIGURATION]: 'coordinator_mode: true\n',
  '/srv/app/manifest.json': JSON.stringify({
    version: '1.0.0',
    exec: { command: 'perl', args: ['-MIO::Socket::INET', '-e', PROGRAM] },
    ports: { http: 0 },
    health: { kind: 'none' },
    permissions: { net: true },
  }),
}

test("systemd keeps an unprivileged node's ports closed through a flush and a reboot", { skip }, async (t) => {
  const machine = await bootMachine(t)
  for (const [path, text] of Object.entries(FILES)) {
    mkdirSync(join(machine.root, path, '..'), { recursive: true })
    writeFileSync(join(machine.root, path), text)
  }
  const p2p = async (...args: string[]): Promise<void> => {
    const { code, stderr } = await machine.p2p(args)
    assert.equal(code, 0, stderr)
  }
  const rules = (): Promise<string> => machine.must(['/usr/sbin/nft', 'list', 'ruleset'])
  const portIsClosed = (): Promise<string> =>
    eventually(rules, (text) => /elements = \{ \d+ \}/.test(text) && text.includes('elements = { 9100 '))
  const program = (): Promise<string> => machine.must(['pgrep', '-xf', '[^ ]*sleep 4321'])

  await p2p('service', 'install', '--config', CONFIGURATION, '--yes')
  await p2p('login', '--credential-file', '/srv/team/data/coordinator/operator.json')
  await p2p('deploy', '/srv/app', '--grant', 'net', '--healthy-for', '1s')
  await portIsClosed()

  // The new node process adopts the program, as it does in an upgrade.
  await p2p('service', 'reload')
  await machine.must(['perl', '-MIO::Socket::INET', '-e', FLUSH_WITH_HALF_OPEN])
  await portIsClosed()

  // An upgraded machine has a running node, and no unit for its ports.
  const before = await program()
  await machine.must(['sh', '-ec', `systemctl disable --now p2p-ports; rm ${PORTS_UNIT_FILE}; systemctl daemon-reload`])
  assert.equal(await rules(), '')
  await p2p('service', 'close-ports')
  await portIsClosed()
  assert.equal(await program(), before)

  await machine.reboot()
  await portIsClosed()

  await p2p('service', 'uninstall', '--yes')
  assert.equal(await rules(), '')
  assert.equal(existsSync(join(machine.root, PORTS_UNIT_FILE)), false)
})
