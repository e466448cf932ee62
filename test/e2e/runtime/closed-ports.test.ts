/* Generated apps listen on all addresses and answer with a marker of their own. Another machine then tries every port that the server has open. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import type { ApiNodeStatus } from '../../../src/api/types.ts'
import { fc } from '../../support/fast-check.ts'
import { SEED } from '../../support/seed.ts'
import { isLeftOut } from '../support/left-out.ts'
import { makeNetwork, type TestMachine } from '../support/namespaces.ts'
import { type Cleanup, eventually, makeHome, p2p, p2pRunner, startNode } from '../support/node-process.ts'

const skip = isLeftOut('network namespaces') && 'no network namespaces here'

/** Each takes its marker, its address and its ports as arguments. The Node.js app also answers datagrams. */
const PROGRAMS = {
  node: {
    command: 'node',
    source: `const [marker, host, ...ports] = process.argv.slice(2)
      for (const port of ports) {
        require('node:http').createServer((_, response) => response.end(marker)).listen(Number(port), host)
        const udp = require('node:dgram').createSocket(host === '::' ? 'udp6' : 'udp4')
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
    where,
    ask,
    config,
    node,
    status: async () => JSON.parse((await p2p(['status', '-o', 'json'], where)).stdout) as ApiNodeStatus,

    deploy: (project: string, apps: readonly App[]) => {
      const folder = join(home.directory, project)
      const services = apps.map(({ name, language, address, ports, keys }) => {
        const { command, source } = PROGRAMS[language]
        const names = Object.keys(ports)
        const args = ['app.cjs', `marker-${name}`, address, ...names.map((port) => `{port:${port}}`)]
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
    return { ...kind, name: `app${index}`, ports, keys: { hosts: [`app${index}.example`] } }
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
  assert.deepEqual(await scan(), published)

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

  await t.test('a node that runs as root puts the rule back after a flush', async () => {
    await runOn(server, 'nft', 'flush', 'ruleset')
    await scanIsClean()
  })

  await t.test('a port is reopened when its program has exited', async () => {
    await node.stop()
    assert.doesNotMatch(await runOn(server, 'nft', 'list', 'ruleset'), /elements/)
  })
})

test('without the rule, no access rule goes live in front of an open port', { skip }, async (t) => {
  const withoutPrivilege = ['setpriv', '--bounding-set=-net_admin', '--']
  const { server, where, ask, config, deploy, scan, visit, status } = await startServer(t, withoutPrivilege)
  const app = (name: string, address: string, keys: object = {}): App[] => [
    { name, language: 'node', address, ports: { http: 0 }, keys: { hosts: [`${name}.example`], ...keys } },
  ]
  const login = { login: 'operator' }
  const markers = async (): Promise<string[]> => [
    ...new Set((await scan()).map((line) => line.replace(/.* marker-/, ''))),
  ]
  const must = async (deployed: ReturnType<typeof deploy>): Promise<void> =>
    assert.equal((await deployed).code, 0, output(await deployed))
  const isRefused = async (command: ReturnType<typeof deploy>): Promise<void> => {
    assert.notEqual((await command).code, 0)
    assert.match(output(await command), /listens on port \d+.*HOST.*sudo p2p service close-ports.*trust_firewall/s)
  }
  const doctor = async (): Promise<string> => (await p2p(['doctor', '--config', config], where)).stdout

  await t.test('a public app is deployed, and its open port is reported', async () => {
    await must(deploy('shop', app('shop', '::')))
    assert.deepEqual(await markers(), ['shop'])

    const { cluster_status: health } = await eventually(status, ({ notices = [] }) =>
      notices.some(({ cause, detail }) => cause === 'open-port' && detail.includes('shop')),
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
    await isRefused(deploy('shop', app('shop', '::', login)))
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
