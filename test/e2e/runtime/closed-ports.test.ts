/* Generated apps listen on all addresses and answer with a marker of their own. Another machine then tries every port that the server has open. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import type { ApiNodeStatus } from '../../../src/api/types.ts'
import {
  BRIDGE_PREFIX,
  PORT_REQUESTS,
  PORT_TABLE_COMMANDS,
  PRIVILEGED_SOURCE_PORT,
} from '../../../src/base/net/port-table.ts'
import { fc } from '../../support/fast-check.ts'
import { SEED } from '../../support/seed.ts'
import { isLeftOut } from '../support/left-out.ts'
import { type MachinePlan, makeNetwork, type TestMachine } from '../support/namespaces.ts'
import { type Cleanup, eventually, makeHome, p2p, p2pRunner, startNode } from '../support/node-process.ts'

const skip = isLeftOut('network namespaces') && 'no network namespaces here'

/** Each takes its marker, its address and its ports as arguments. The Node.js app also answers datagrams. */
const PROGRAMS = {
  node: {
    command: 'node',
    source: `const [marker, host, ...ports] = process.argv.slice(2)
      for (const port of ports) {
        require('node:http').createServer((_, response) => response.end(marker)).listen(Number(port), host)
        const udp = require('node:dgram').createSocket(host.includes(':') ? 'udp6' : 'udp4')
        udp.on('message', (_, from) => udp.send(marker, from.port, from.address)).bind(Number(port), host)
      }`,
  },
  python: {
    command: existsSync('/usr/bin/python3') ? '/usr/bin/python3' : 'python3',
    source: `import http.server, socket, socketserver, sys, threading
marker, host, *ports = sys.argv[1:]
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(marker.encode())
class Server(socketserver.ThreadingTCPServer):
    address_family = socket.AF_INET6 if host == '::' else socket.AF_INET
    allow_reuse_address = True
for port in ports:
    threading.Thread(target=Server((host, int(port)), Handler).serve_forever).start()
`,
  },
  perl: {
    command: 'perl',
    source: `use IO::Socket::IP; use IO::Select;
      $SIG{PIPE} = 'IGNORE';
      my ($marker, $host, @ports) = @ARGV;
      my @options = (LocalHost => $host, Listen => 16, ReuseAddr => 1, GetAddrInfoFlags => 0, V6Only => 0);
      my $servers = IO::Select->new(map { IO::Socket::IP->new(@options, LocalPort => $_) || die $@ } @ports);
      while (my @ready = $servers->can_read) {
        for my $server (@ready) {
          my $client = $server->accept or next;
          while (<$client>) { last if /^\\r?$/ }
          print $client "HTTP/1.0 200 OK\\r\\n\\r\\n$marker";
        }
      }`,
  },
}

interface App {
  name: string
  language: keyof typeof PROGRAMS
  address: string
  /** The first is the web port. A number other than 0 publishes the port. */
  ports: Record<string, number>
  /** Numbers of further ports on which it listens, which its file does not list. */
  unlisted?: number[]
  /** Further keys of the service in p2p.yaml. */
  keys?: Record<string, unknown>
}

/** Prints `ADDRESS PROTOCOL PORT MARKER` for every marker that it receives. */
const SCANNER = `const [hosts, ports] = JSON.parse(process.argv[1])
  for (const host of hosts) for (const port of ports) {
    const show = (protocol) => (data) => { for (const marker of String(data).match(/marker-[\\w-]+/g) ?? []) console.log(host, protocol, port, marker) }
    const tcp = net.connect(port, host, () => tcp.write('GET / HTTP/1.0\\r\\n\\r\\n')).on('data', show('tcp')).on('error', () => {})
    tcp.setTimeout(5000, () => tcp.destroy())
    const udp = dgram.createSocket(host.includes(':') ? 'udp6' : 'udp4').on('message', show('udp'))
    udp.send('?', port, host, () => setTimeout(() => udp.close(), 500))
  }`

async function runOn({ prefix: [command = '', ...prefix] }: TestMachine, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(command, [...prefix, ...args])).stdout
}

/** Starts a server with an IPv4 and an IPv6 address, beside a machine that scans it. @param privileges a command prefix for the node */
async function startServer(t: Cleanup, privileges: readonly string[]) {
  const plans = [2, 3].map((last) => ({ eth0: `10.77.1.${last}/24`, eth1: `fd77::${last}/64` }))
  const [server, stranger] = makeNetwork(t, plans, { hasRouter: false }) as [TestMachine, TestMachine]
  const home = makeHome(t)
  const where = { cwd: home.directory, prefix: server.prefix }
  const ask = p2pRunner(where)
  const config = home.config('server', { port: 8001, coordinator_mode: true, rate_limit_enabled: false })
  const node = startNode(t, config, { prefix: [...server.prefix, ...privileges] })
  await node.ready()
  await ask('login')
  await ask('gateways', 'add', 'server')

  return {
    server,
    stranger,
    directory: home.directory,
    where,
    ask,
    config,
    node,
    status: async () => JSON.parse((await p2p(['status', '-o', 'json'], where)).stdout) as ApiNodeStatus,

    deploy: (project: string, apps: readonly App[]) => {
      const folder = join(home.directory, project)
      const services = apps.map(({ name, language, address, ports, unlisted = [], keys }) => {
        const { command, source } = PROGRAMS[language]
        const names = Object.keys(ports)
        const args = [
          'app.cjs',
          `marker-${name}`,
          address,
          ...names.map((port) => `{port:${port}}`),
          ...unlisted.map(String),
        ]
        mkdirSync(join(folder, name), { recursive: true })
        writeFileSync(join(folder, name, 'app.cjs'), source)

        const checks = { web: { port: names[0] }, health: { kind: 'tcp', port: names[0] }, 'healthy-for': '1s' }
        return [name, { path: name, exec: { command, args }, ports, ...checks, ...keys }] as const
      })
      writeFileSync(join(folder, 'p2p.yaml'), JSON.stringify({ name: project, services: Object.fromEntries(services) }))
      return p2p(['deploy', project], where)
    },

    /** The kernel lists the ports to try, so the scan does not depend on what the node knows. */
    scan: async (): Promise<string[]> => {
      const sockets = await runOn(server, 'ss', '-Hlntu')
      const ports = [...new Set(sockets.match(/(?<=:)\d+(?= )/g))].map(Number)
      const found = await runOn(stranger, process.execPath, '-e', SCANNER, JSON.stringify([server.addresses, ports]))
      return found.split('\n').filter(Boolean).sort()
    },

    /** Returns the status and the body that the other machine gets from the gateway. */
    visit: (host: string): Promise<string> => {
      const options = JSON.stringify({
        host: server.address,
        servername: host,
        headers: { host },
        rejectUnauthorized: false,
      })
      const script = `https.get(${options}, async (r) => console.log(r.statusCode, String(await r.toArray()))).on('error', () => {})`
      return runOn(stranger, process.execPath, '-e', script)
    },
  }
}

/** Returns what a scan must find: each published port, at the addresses and with the protocols that its app serves. */
function publishedAnswers(server: TestMachine, apps: readonly App[]): string[] {
  const answers = apps.flatMap(({ name, language, address, ports }) => {
    const hosts = address === '::' ? server.addresses : [server.address]
    const protocols = language === 'node' ? ['tcp', 'udp'] : ['tcp']
    const published = Object.values(ports).filter((port) => port !== 0)
    return hosts.flatMap((host) =>
      protocols.flatMap((protocol) => published.map((port) => `${host} ${protocol} ${port} marker-${name}`)),
    )
  })
  return answers.sort()
}

/** Every language listens on both kinds of address. The other ports of each app vary with the seed. */
function generatedApps(): App[] {
  const kinds = (['node', 'python', 'perl'] as const).flatMap((language) =>
    ['0.0.0.0', '::'].map((address) => ({ language, address })),
  )
  const extras = fc.sample(fc.subarray(['admin', 'inside', 'outside']), { numRuns: kinds.length, seed: SEED })

  return kinds.map((kind, index): App => {
    // A published port may be inside the range from which the node chooses.
    const numbers: Record<string, number> = { admin: 0, inside: 15_000 + index, outside: 25_000 + index }
    const names = index === 1 ? Object.keys(numbers) : (extras[index] ?? [])
    const ports = { http: 0, ...Object.fromEntries(names.map((name) => [name, numbers[name] as number])) }
    const unlisted = [9_100 + index, 16_000 + index]
    return { ...kind, name: `app${index}`, ports, unlisted, keys: { hosts: [`app${index}.example`] } }
  })
}

const output = ({ stdout, stderr }: { stdout: string; stderr: string }): string => stdout + stderr

test('other machines reach only the ports that a file publishes', { skip }, async (t) => {
  const { server, deploy, scan, visit, status, node } = await startServer(t, [])
  const apps = generatedApps()
  const published = publishedAnswers(server, apps)
  const scanIsClean = (): Promise<string[]> => eventually(scan, (found) => found.join() === published.join())

  for (const result of await Promise.all([deploy('one', apps.slice(0, 3)), deploy('two', apps.slice(3))]))
    assert.equal(result.code, 0, output(result))
  await scanIsClean()

  await t.test('the gateway reaches every app', async () => {
    for (const { name } of apps) assert.equal(await visit(`${name}.example`), `200 marker-${name}\n`)
    assert.doesNotMatch(JSON.stringify(await status()), /open-port/)
  })

  await t.test("the machine's own servers stay reachable inside the range", async (inner) => {
    const script = `http.createServer((_, r) => r.end('marker-own')).listen(12222, '0.0.0.0', () => console.log('up'))`
    const own = execFile('ip', [...server.prefix.slice(1), process.execPath, '-e', script])
    inner.after(() => own.kill())
    await eventually(scan, (found) => found.includes(`${server.address} tcp 12222 marker-own`))
  })

  await t.test('a login is refused in front of a fixed port, which the rule leaves open', async () => {
    const keys = { hosts: ['fixed.example'], login: 'operator' }
    const result = await deploy('fixed', [
      { name: 'tool', language: 'node', address: '::', ports: { http: 8080 }, keys },
    ])
    assert.notEqual(result.code, 0)
    assert.match(output(result), /fixed-tool listens on port 8080.*A fixed number in "ports" publishes the port/s)
    await scanIsClean()
  })

  await t.test('with "publish: false", a fixed port is closed, and a login goes live in front of it', async () => {
    const keys = { hosts: ['unpublished.example'], login: 'operator', publish: false }
    const result = await deploy('unpublished', [
      { name: 'tool', language: 'node', address: '::', ports: { http: 8081, admin: 15_100 }, keys },
    ])
    assert.equal(result.code, 0, output(result))
    assert.deepEqual(await scan(), published)
    assert.doesNotMatch(JSON.stringify(await status()), /open-port/)
  })

  await t.test('a node that runs as root puts the rule back after a flush', async () => {
    await runOn(server, 'nft', 'flush', 'ruleset')
    await scanIsClean()
  })

  await t.test('a port is reopened when its program has exited', async () => {
    await node.stop()
    for (const set of ['closed', 'unlisted_tcp', 'unlisted_udp'])
      assert.doesNotMatch(await runOn(server, 'nft', 'list', 'set', 'inet', 'p2p', set), /elements/)
  })
})

test('without the rule, no access rule goes live in front of an open port', { skip }, async (t) => {
  const withoutPrivilege = ['setpriv', '--bounding-set=-net_admin', '--']
  const { server, where, ask, config, deploy, scan, visit, status } = await startServer(t, withoutPrivilege)
  const app = (name: string, address: string, keys: object = {}): App[] => [
    { name, language: 'node', address, ports: { http: 0 }, keys: { hosts: [`${name}.example`], ...keys } },
  ]
  // It also listens on a TCP port that the kernel chooses.
  const shop = (keys: object = {}): App[] =>
    app('shop', '::', keys).map((each) => ({ ...each, language: 'perl', unlisted: [0] }))
  const login = { login: 'operator' }
  const markers = async (): Promise<string[]> => [
    ...new Set((await scan()).map((line) => line.replace(/.* marker-/, ''))),
  ]
  const must = async (deployed: ReturnType<typeof deploy>): Promise<void> =>
    assert.equal((await deployed).code, 0, output(await deployed))
  const isRefused = async (command: ReturnType<typeof deploy>): Promise<void> => {
    assert.notEqual((await command).code, 0, output(await command))
    assert.match(output(await command), /listens on port \d+.*HOST.*sudo p2p service close-ports.*trust_firewall/s)
  }
  const doctor = async (): Promise<string> => (await p2p(['doctor', '--config', config], where)).stdout

  await t.test('a public app is deployed, and its open port is reported', async () => {
    await must(deploy('shop', shop()))
    assert.deepEqual(await markers(), ['shop'])

    const { cluster_status: health } = await eventually(status, ({ notices = [] }) =>
      notices.some(({ cause, detail }) => cause === 'open-port' && /shop \(\d+\), \S*shop \(\d+\)/.test(detail)),
    )
    assert.equal(health, 'healthy')
    assert.match(await doctor(), /warning +Program ports +no rule closes them.*\n.*sudo p2p service close-ports/)
  })

  await t.test('a first deploy with a login is refused, and leaves nothing listening', async () => {
    await isRefused(deploy('tool', app('tool', '0.0.0.0', login)))
    await isRefused(deploy('tool', app('tool', '::', { ...login, health: { kind: 'none' } })))
    await eventually(markers, (found) => found.join() === 'shop')
  })

  await t.test('an app that listens on loopback may have a login, and a version that does not is refused', async () => {
    await must(deploy('tool', app('tool', '127.0.0.1', login)))
    await isRefused(deploy('tool', app('tool', '::', login)))
    await eventually(markers, (found) => found.join() === 'shop')
    assert.match(await ask('services'), /tool\S* .*1\/1/)
  })

  await t.test('access rules are refused for a running app, which keeps serving', async () => {
    await isRefused(deploy('shop', shop(login)))
    await isRefused(p2p(['hosts', 'set', 'shop.example', '--allow', '10.77.1.3'], where))
    await isRefused(p2p(['hosts', 'set', 'admin.example', '--service', 'shop-shop', '--login', 'operator'], where))
    assert.equal(await visit('shop.example'), '200 marker-shop\n')
  })

  await t.test('a host that bypasses its rules degrades the cluster, and its app still restarts', async () => {
    await ask('hosts', 'set', 'shop.example', '--allow', '10.77.1.3', '--force')
    await eventually(status, ({ attention = [] }) => attention.some(({ cause }) => cause === 'open-port'))

    await ask('restart', 'shop-shop')
    assert.equal(await visit('shop.example'), '200 marker-shop\n')
  })

  await t.test('the command from the message closes the ports of running programs', async () => {
    // The command must not find the systemd of the machine that runs the tests.
    const hidden = ['sh', '-c', '[ ! -d /run/systemd ] || mount -t tmpfs none /run/systemd && exec "$@"', 'sh']
    await p2pRunner({ ...where, prefix: [...server.prefix, ...hidden] })('service', 'close-ports')

    await eventually(markers, (found) => found.length === 0)
    await eventually(status, (found) => !JSON.stringify(found).includes('open-port'))
    assert.match(await doctor(), /ok +Program ports/)
    assert.equal(await visit('shop.example'), '200 marker-shop\n')

    await must(deploy('tool', app('tool', '::', login)))
    assert.deepEqual(await markers(), [])
  })

  await t.test('the node notices that the rule is gone', async () => {
    await runOn(server, 'nft', 'flush', 'ruleset')
    await eventually(status, ({ attention = [] }) => attention.some(({ cause }) => cause === 'open-port'))
  })
})

/** Starts a server that answers with a marker, until the test ends. */
function serveOn(t: Cleanup, { prefix }: TestMachine, marker: string, host: string, port: number): void {
  const script = `process.argv.splice(1, 0, ''); ${PROGRAMS.node.source}`
  const child = execFile('ip', [...prefix.slice(1), process.execPath, '-e', script, marker, host, String(port)])
  t.after(() => void child.kill())
}

async function scanFrom(machine: TestMachine, host: string, port: number): Promise<string> {
  return runOn(machine, process.execPath, '-e', SCANNER, JSON.stringify([[host], [port]]))
}

/** Starts a daemon with a port of its own, and asks another machine over UDP from an ephemeral and from a fixed port. */
const BUSY_PROGRAM = `const serve = (port, host) => require('node:http').createServer((_, r) => r.end('marker-busy')).listen(port, host)
  if (process.argv[2] === 'daemon') serve(4369)
  else {
    require('node:child_process').exec('setsid node app.cjs daemon >/dev/null 2>&1 &')
    serve(0)
    serve(2222, '10.77.1.2')

    const replies = { 0: 0, 5300: 0 }
    for (const port of [0, 5300]) {
      const udp = require('node:dgram').createSocket('udp4').on('message', () => replies[port]++).bind(port)
      setInterval(() => udp.send('?', 5353, '10.77.1.3'), 200)
    }
    require('node:http').createServer((_, r) => r.end(JSON.stringify(replies))).listen(process.argv[2])
  }`

const LISTENING_SERVICE = `import { createServer } from 'node:http'
  import { defineService } from 'p2p-core/service'
  for (const port of [7001, 7002]) createServer((_, response) => response.end('marker-sdk')).listen(port)
  export default defineService({ name: 'sdk', version: '1.0.0', methods: {} })`

test('closing unlisted ports harms neither other servers nor outgoing traffic', { skip }, async (t) => {
  const { server, stranger, directory, ask, scan, visit, status } = await startServer(t, [])
  serveOn(t, stranger, 'marker-echo', '0.0.0.0', 5353)
  serveOn(t, server, 'marker-ssh', 'fd77::2', 2222)

  const services = {
    app: {
      path: 'app',
      exec: { command: 'node', args: ['app.cjs', '{port}'] },
      ports: { http: 0 },
      hosts: ['busy.example'],
    },
    sdk: { path: 'sdk', permissions: { net: true }, ports: { open: 7002 } },
  }
  const files = {
    'p2p.yaml': JSON.stringify({ name: 'busy', services }),
    'app/app.cjs': BUSY_PROGRAM,
    'sdk/main.ts': LISTENING_SERVICE,
  }
  for (const name of Object.keys(services)) mkdirSync(join(directory, 'busy', name), { recursive: true })
  for (const [path, text] of Object.entries(files)) writeFileSync(join(directory, 'busy', path), text)
  await ask('deploy', 'busy')

  await t.test('only a published port, and one that another server shares, stay open', async () => {
    const logs = await eventually(
      () => ask('logs', 'busy-app'),
      (text) => /TCP port 4369.*now closed/.test(text),
    )
    assert.match(logs, /"ports: \{ http: 0, port4369: 4369 \}" and "web: \{ port: http \}"/)
    assert.match(logs, /TCP port 2222.*another server of the machine has the same port/)

    const open = [
      '10.77.1.2 tcp 2222 marker-busy',
      '10.77.1.2 tcp 7002 marker-sdk',
      'fd77::2 tcp 2222 marker-ssh',
      'fd77::2 tcp 7002 marker-sdk',
      'fd77::2 udp 2222 marker-ssh',
    ]
    await eventually(scan, (found) => found.join() === open.join())
    await eventually(status, (found) => JSON.stringify(found).includes('the ports of busy-app (2222).'))
    assert.match(await scanFrom(server, '127.0.0.1', 4369), /marker-busy/)
  })

  await t.test('replies reach UDP clients', async () => {
    assert.match(await runOn(server, 'nft', 'list', 'set', 'inet', 'p2p', 'unlisted_udp'), /5300/)
    const counts = async (): Promise<number[]> => Object.values(JSON.parse((await visit('busy.example')).slice(4)))
    const before = await counts()
    await eventually(counts, (now) => now.every((count, index) => count > (before[index] ?? 0) + 2))
  })

  await t.test('another server can take the port of a program that has ended', async (inner) => {
    await ask('stop', 'busy-app')
    assert.doesNotMatch(await runOn(server, 'nft', 'list', 'set', 'inet', 'p2p', 'unlisted_tcp'), /4369/)

    serveOn(inner, server, 'marker-next', '0.0.0.0', 4369)
    await eventually(scan, (found) => found.includes('10.77.1.2 tcp 4369 marker-next'))
  })
})

test('an ordinary user closes no unlisted port, and nobody closes a low one', { skip }, async (t) => {
  const [machine] = makeNetwork(t, [{ eth0: '10.77.1.2/24' }], { hasRouter: false }) as [TestMachine]
  await runOn(machine, 'nft', PORT_TABLE_COMMANDS.join('; '))

  const user = ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups']
  const nodeUser = [...user, '--inh-caps=+net_bind_service', '--ambient-caps=+net_bind_service']
  const request = async (prefix: string[], from: number, port: number): Promise<void> => {
    const script = `use IO::Socket::IP; my $socket = IO::Socket::IP->new(Proto => 'udp', LocalHost => '127.0.0.1',
      LocalPort => ${from}, PeerHost => '${PORT_REQUESTS.closeTcp}', PeerPort => ${port}); $socket->send('x') if $socket`
    await runOn(machine, ...prefix, 'perl', '-e', script)
  }
  await request(user, 0, 2222)
  await request(user, PRIVILEGED_SOURCE_PORT, 2223)
  await request(nodeUser, PRIVILEGED_SOURCE_PORT, 22)
  await request(nodeUser, PRIVILEGED_SOURCE_PORT, 9100)

  const set = await runOn(machine, 'nft', 'list', 'set', 'inet', 'p2p', 'unlisted_tcp')
  assert.match(set, /elements = \{ 9100 [^,]*\}/)
})

test("a neighbour reaches neither a container's address nor its port on 127.0.0.1", { skip }, async (t) => {
  const plans: MachinePlan[] = [{ eth0: '10.77.1.2/24' }, { eth0: '10.77.1.3/24' }, {}, {}]
  const machines = makeNetwork(t, plans, { hasRouter: false })
  const [server, neighbour, ours, theirs] = machines as [TestMachine, TestMachine, TestMachine, TestMachine]
  const shell = (machine: TestMachine, script: string): Promise<string> => runOn(machine, 'sh', '-ec', script)

  // The server forwards and translates as Docker before 28 does.
  for (const [container, bridge, subnet] of [
    [ours, `${BRIDGE_PREFIX}0`, '172.20.0'],
    [theirs, 'br-0', '172.21.0'],
  ] as const) {
    await shell(
      server,
      `ip link add ${bridge} up type bridge; ip addr add ${subnet}.1/24 dev ${bridge}
      ip link add v${bridge} up master ${bridge} type veth peer name eth0 netns ${container.name}`,
    )
    await shell(
      container,
      `ip addr add ${subnet}.2/24 dev eth0; ip link set eth0 up; ip route add default via ${subnet}.1`,
    )
    serveOn(t, container, 'marker-container', '0.0.0.0', 80)
  }
  const translation = [
    'add table ip engine',
    'add chain ip engine in { type nat hook prerouting priority -100; }',
    'add rule ip engine in ip daddr 127.0.0.1 tcp dport 6379 dnat to 172.20.0.2:80',
    'add rule ip engine in ip daddr 10.77.1.2 tcp dport 8080 dnat to 172.20.0.2:80',
    'add chain ip engine out { type nat hook postrouting priority 100; }',
    'add rule ip engine out ip saddr 172.20.0.0/15 oifname eth0 masquerade',
  ]
  await shell(
    server,
    `sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.route_localnet=1; nft '${translation.join('; ')}'`,
  )
  await shell(
    neighbour,
    `sysctl -qw net.ipv4.conf.all.route_localnet=1; ip addr flush dev lo
    ip route add 127.0.0.1 via 10.77.1.2; ip route add 172.20.0.0/15 via 10.77.1.2`,
  )
  serveOn(t, neighbour, 'marker-outside', '0.0.0.0', 80)

  const paths = {
    loopback: [neighbour, '127.0.0.1', 6379],
    direct: [neighbour, '172.20.0.2', 80],
    published: [neighbour, '10.77.1.2', 8080],
    foreign: [neighbour, '172.21.0.2', 80],
    local: [server, '172.20.0.2', 80],
    outgoing: [ours, '10.77.1.3', 80],
  } as const
  const working = async (): Promise<string> => {
    const tried = Object.entries(paths).map(async ([name, [from, host, port]]) =>
      (await scanFrom(from, host, port)).includes('marker') ? name : [],
    )
    return (await Promise.all(tried)).flat().join(' ')
  }
  await eventually(working, (found) => found === Object.keys(paths).join(' '))

  await runOn(server, 'nft', PORT_TABLE_COMMANDS.join('; '))
  assert.equal(await working(), 'published foreign local outgoing')
})
