import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parseProjectFile } from '../../../src/project-file/project/project-file.ts'
import { SERVICE } from '../../../src/project-file/project/service-keys.ts'
import { createFullProgram } from '../../../src/cli/program.ts'

const FILE = `name: shop
x-app: &app
  path: .
  env: { DEBUG: False, RATE: 1.10, KEEP: kept, DROP: x }
services:
  web:
    <<: *app
    count: 2
    hosts: [shop.example, www.shop.example]
  nightly:
    <<: *app
    cron: "0 3 * * *"
    timeZone: Europe/Berlin
environments:
  staging:
    services:
      web: { hosts: [staging.example], env: { DEBUG: True, DROP: null } }
      nightly: null
`

const parsed = (text: string, environment?: string) => {
  const { name, services } = parseProjectFile(text, 'p2p.yaml', environment)
  return { name, services }
}

test('takes variables as they are written, and a flag in either spelling', () => {
  const { web, nightly } = parsed(FILE).services
  assert.deepEqual(web?.env, { DEBUG: 'False', RATE: '1.10', KEEP: 'kept', DROP: 'x' })
  assert.equal(nightly?.['time-zone'], 'Europe/Berlin')
})

test('merges an environment by key, replaces lists, and removes what is null', () => {
  assert.deepEqual(parsed(FILE, 'staging'), {
    name: 'shop-staging',
    services: {
      web: { path: '.', count: 2, hosts: ['staging.example'], env: { DEBUG: 'True', RATE: '1.10', KEEP: 'kept' } },
    },
  })
  assert.throws(() => parsed(FILE, 'stagin'), /p2p\.yaml:14:1: there is no environment stagin\. Did you mean staging\?/)
})

test('reads a file with CRLF like a clean one', () => {
  assert.deepEqual(parsed(FILE.replaceAll('\n', '\r\n')), parsed(FILE))
})

test('reports every problem on its own line, also in an anchor or an environment that is not in use', () => {
  const text = FILE.replace('  path: .', '  path: .\n  comand: x')
    .replace('count: 2', 'count: two\n    health: { kind: http, path: /, intervall: 5 }\n    replicas: 3')
    .replace('{ hosts: [staging', '{ deadline: soon, hosts: [staging')
  assert.throws(
    () => parsed(text),
    ({ message }: Error) => {
      for (const expected of [
        /^p2p\.yaml:4:\d+: services\.web\.comand: unknown key; did you mean command\?$/m,
        /^p2p\.yaml:9:\d+: services\.web\.count: must be a whole number, or "every"$/m,
        /^p2p\.yaml:10:\d+: services\.web\.health\.intervall: unknown field; did you mean intervalMs\?$/m,
        /^p2p\.yaml:11:\d+: services\.web\.replicas: unknown key; did you mean count\?$/m,
        /^p2p\.yaml:20:\d+: services\.web\.deadline: must be a duration/m,
      ])
        assert.match(message, expected)
      return true
    },
  )
})

test("does not repeat a secret's value that was written in place of its name", () => {
  const text = 'name: a\nservices:\n  web: { path: ., secrets: { KEY: "hunter2 hunter2" } }\n'
  assert.throws(
    () => parsed(text),
    ({ message }: Error) => /must be a secret's name/.test(message) && !message.includes('hunter2'),
  )
})

test('refuses aliases that expand without bound, through lists or through merge keys', () => {
  for (const use of [(name: string) => `*${name}`, (name: string) => `{ <<: *${name} }`]) {
    const levels = Array.from({ length: 12 }, (_, level) => {
      const entries = Array.from({ length: 9 }, (_each, index) => `k${index}: ${use(`a${level}`)}`)
      return `x-${level + 1}: &a${level + 1} { ${entries.join(', ')} }`
    })
    assert.throws(
      () => parsed(['x-0: &a0 { a: 1 }', ...levels].join('\n')),
      /p2p\.yaml:\d+:\d+: aliases expand to more than/,
    )
  }
})

test('has a key for each flag of p2p deploy that describes a service', async () => {
  const deploy = (await createFullProgram()).commands.find((command) => command.name() === 'deploy')
  const ofCommand =
    /^(url|profile|output|detach|force|intended|skip-rehearsal|yes|empty-volumes|reason|environment|preview|prune|merge|unset-.*|no-.*)$/
  const flags = (deploy?.options ?? []).map(({ long = '' }) => long.slice(2)).filter((flag) => !ofCommand.test(flag))
  assert.ok(flags.length > 25)
  assert.deepEqual(
    flags.filter((flag) => !(flag in SERVICE.shape) && !(`${flag}s` in SERVICE.shape)),
    [],
  )
})

test("an environment's variables override those of the project and its services, but not its own services'", () => {
  const text = FILE.replace('services:', 'env: { ALL: 1.0, KEEP: lost, GONE: x }\nservices:').replace(
    '  staging:\n',
    '  staging:\n    env: { RATE: 2.50, DEBUG: lost, GONE: null }\n',
  )
  const production = { ALL: '1.0', KEEP: 'kept', GONE: 'x', DEBUG: 'False', RATE: '1.10', DROP: 'x' }
  assert.deepEqual(parsed(text).services['nightly']?.env, production)
  assert.deepEqual(parsed(text, 'staging').services['web']?.env, {
    ALL: '1.0',
    KEEP: 'kept',
    DEBUG: 'True',
    RATE: '2.50',
  })
  assert.throws(() => parsed(text.replace('ALL: 1.0', 'ALL: [1]')), /p2p\.yaml:5:\d+: env\.ALL: must be text/)
})

test('refuses an environment that overrides a shared block, unless its services use the new block', () => {
  const text = FILE.replace('  staging:\n', '  staging:\n    x-app: &other { env: { KEEP: other } }\n')
  assert.throws(
    () => parsed(text, 'staging'),
    /p2p\.yaml:16:5: environments\.staging\.x-app: .*environments\.staging\.env/,
  )
  assert.equal(parsed(text).name, 'shop')
  assert.equal(
    parsed(text.replace('nightly: null', 'nightly: *other'), 'staging').services['nightly']?.env?.['KEEP'],
    'other',
  )
})
