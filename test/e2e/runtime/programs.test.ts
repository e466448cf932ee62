import assert from 'node:assert/strict'
import { once } from 'node:events'
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { dirname, join, resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { findCommand } from '../../../src/runtime/processes/system-tools.ts'
import { POSTGRES_PROGRAM, REDIS_PROGRAM } from '../support/server-programs.ts'
import { type ServiceNode, startServices } from '../support/service-node.ts'

const PAGE = readFileSync(resolve(import.meta.dirname, '../../../docs/guides/programs.md'), 'utf8')

/** Returns the documented files of a program: its manifest and any accompanying files. */
function filesOf(heading: string): Record<string, string> {
  const [, section = ''] = PAGE.split(`\n## ${heading}\n`)
  const blocks = [...(section.split('\n## ')[0] ?? '').matchAll(/(?:`([\w.-]+)`.*:\n)?```\w*\n([\s\S]*?)```/g)]
  return Object.fromEntries(blocks.map(([, name = 'manifest.json', code = '']) => [name, code]))
}

interface Trial {
  heading: string
  command: string
  /** Files that the page does not have. */
  own?: Record<string, string>
  secrets?: Record<string, string>
  /** Sends the program a request and returns the response. */
  ask: (node: ServiceNode, name: string, port: number) => Promise<string>
  answer: RegExp
}

/** Sends a line and reads until the other end closes. */
async function say(port: number, line: string): Promise<string> {
  const socket = connect(port, '127.0.0.1')
  socket.write(line, 'latin1')
  return text(socket)
}

const page = (_node: ServiceNode, _name: string, port: number): Promise<string> => say(port, 'GET / HTTP/1.0\r\n\r\n')

/** OP_MSG with `{ hello: 1, $db: 'admin' }`. */
const HELLO_OF_MONGODB =
  '340000000100000000000000dd07000000000000001f0000001068656c6c6f000100000002246462000600000061646d696e0000'

const TRIALS: Trial[] = [
  {
    heading: 'PostgreSQL',
    command: '/usr/lib/postgresql/15/bin/postgres',
    own: POSTGRES_PROGRAM,
    secrets: { password: 'pa55 word' },
    ask: (node, name) =>
      run(node, name, `PGPASSWORD=$(cat "$PASSWORD") psql -U postgres -h "$PGDATA" -Atc 'select 6 * 7'`),
    answer: /^42\n$/,
  },
  {
    heading: 'Redis',
    command: 'redis-server',
    own: REDIS_PROGRAM,
    ask: (_node, _name, port) => say(port, 'PING\r\nQUIT\r\n'),
    answer: /PONG|LOADING/,
  },
  {
    heading: 'MongoDB',
    command: 'mongod',
    secrets: { password: 'pa55 word' },
    ask: async (_node, _name, port) => {
      const socket = connect(port, '127.0.0.1')
      socket.write(Buffer.from(HELLO_OF_MONGODB, 'hex'))
      const [answer] = (await once(socket, 'data')) as [Buffer]
      socket.destroy()
      return answer.toString('latin1')
    },
    answer: /isWritablePrimary/,
  },
  { heading: 'nginx', command: 'nginx', own: { 'www/index.html': 'our pages' }, ask: page, answer: /our pages/ },
  {
    heading: 'Mosquitto',
    command: 'mosquitto',
    secrets: { password: 'pa55 word' },
    // MQTT 3.1.1 CONNECT and DISCONNECT, with and without the password. Each response is a CONNACK, whose code 5 means "not authorized".
    ask: async (_node, _name, port) => {
      const known = await say(port, '\x10\x1d\x00\x04MQTT\x04\xc2\x00\x3c\x00\x01a\x00\x03app\x00\x09pa55 word\xe0\x00')
      const anonymous = await say(port, '\x10\x0d\x00\x04MQTT\x04\x02\x00\x3c\x00\x01a')
      return Buffer.from(known + anonymous).toString('hex')
    },
    answer: /^2002000020020005$/,
  },
]

/** Runs a shell script in the context of a service. @returns its output */
async function run(node: ServiceNode, name: string, script: string): Promise<string> {
  let output = Promise.resolve('')
  const { code } = await node.manager.host.runCommand(name, {
    command: 'sh',
    args: ['-c', script],
    signal: new AbortController().signal,
    takeOutput: (stdout) => void (output = text(stdout)),
  })
  assert.equal(code, 0)
  return output
}

for (const { heading, command, own = {}, secrets = {}, ask, answer } of TRIALS) {
  test(`${heading} runs from its manifest, stops cleanly and restarts`, {
    skip: findCommand(command, '/') === undefined && `there is no ${command}`,
  }, async (t) => {
    const node = await startServices(t, {})
    const folder = join(node.state, 'bundle')
    for (const [path, code] of Object.entries({ ...filesOf(heading), ...own })) {
      mkdirSync(dirname(join(folder, path)), { recursive: true })
      writeFileSync(join(folder, path), code)
      chmodSync(join(folder, path), code.startsWith('#!') ? 0o500 : 0o400)
    }
    const manifest = JSON.parse(readFileSync(join(folder, 'manifest.json'), 'utf8'))
    // Tests share the machine, so use any free port.
    const ports = Object.fromEntries(Object.keys(manifest.ports).map((port) => [port, 0]))
    const spec = node.spec('../state/bundle', { name: manifest.name, secrets, generation: 1 })
    const { host } = node.manager
    await host.deploy({ ...spec, manifest: { ...spec.manifest, ports } })
    for (const act of ['restart', 'stop'] as const) {
      const [instance] = node.instances(manifest.name)
      const port = Object.values(instance?.ports ?? {})[0] as number
      assert.match(await ask(node, manifest.name, port), answer)
      await host[act](manifest.name)
    }
    const lines = node.log.map(({ message }) => message)
    assert.deepEqual(
      lines.filter((line) => /not properly shut down|SIGKILL|Read-only/.test(line)),
      [],
    )
  })
}
