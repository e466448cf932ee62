/* What is particular to Python services on one node. languages.test.ts has what they share with TypeScript. */
import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { PYTHON_TOOLS } from '../../../scripts/parts.ts'
import { thrownErrorOf } from '../../../src/telemetry/traces/step-errors.ts'
import { isLeftOut } from '../support/left-out.ts'
import { pythonService, wheelOf } from '../support/python-service.ts'
import { type ServiceNode, startServices } from '../support/service-node.ts'

const skip = isLeftOut('python tools')
// The part's pydantic is compiled for this interpreter.
process.env['PATH'] = `/usr/bin:${process.env['PATH']}`

async function start(...args: Parameters<typeof startServices>): Promise<ServiceNode> {
  const node = await startServices(...args)
  await node.manager.settled()
  return node
}

function logged(node: ServiceNode, pattern: RegExp): Promise<void> {
  return node.until(() => node.log.some((entry) => pattern.test(JSON.stringify(entry))))
}

test('a service that cannot start says why, with its file and line', { skip }, async (t) => {
  const method = '@service_method\nasync def a(self): pass'
  const broken: Record<string, [source: string, reason: RegExp]> = {
    syntax: [pythonService('def a(self:\n  pass'), /^SyntaxError: .* \(main\.py:[45]\)$/],
    module: [pythonService(method, 'import absent'), /No module named 'absent'.*requirements\.txt \(main\.py:2\)$/],
    nested: [pythonService(method, 'from .part import x'), /^ZeroDivisionError: .* \(part\.py:1\)$/],
    relative: [pythonService(method, 'open("prices.json")'), /starts at self\.data_directory.* \(main\.py:2\)$/],
    classless: ['from layers.service import BaseService', /must define a class Run/],
    starting: [pythonService('async def initialize(self):\n  {}["db"]'), /^KeyError: 'db' \(main\.py:5\)$/],
    option: [pythonService('@service_method(timeoutMs=1)\nasync def a(self): pass'), /timeoutMs.* \(main\.py:4\)$/],
    queue: [pythonService('@service_method(queue=1)\nasync def a(self): pass'), /no effect without concurrency/],
    pattern: [pythonService('def initialize(self):\n  self.events.subscribe("a b", print)'), /a b/],
    exiting: [pythonService(method, 'import os; print("no licence", flush=True); os._exit(3)'), /code 3.*no licence/],
    packages: [pythonService(method), /^cannot install requirements\.txt: .*absent-package.* \(requirements\.txt:2\)$/],
    field: [
      pythonService('@service_method\nasync def a(self, n: int = FieldInfo()): pass', 'class FieldInfo: pass'),
      /Write n: Annotated.* \(main\.py:4\)$/,
    ],
    threaded: [pythonService(method), /kind: cannot be "thread" for a Python service/],
  }
  const node = await start(t, {
    ...Object.fromEntries(Object.entries(broken).map(([name, [source]]) => [`${name}/main.py`, source])),
    'nested/part.py': 'x = 1 / 0',
    'packages/requirements.txt': '--no-index\nabsent-package==1\n',
    'threaded/manifest.json': '{"kind":"thread"}',
  })

  for (const [name, [, reason]] of Object.entries(broken)) {
    await node.until(() => node.manager.get(name)?.failure !== undefined)
    assert.match(node.manager.get(name)?.failure ?? '', reason)
  }
})

test('a node without Python says so', { skip }, async (t) => {
  const { PATH } = process.env
  t.after(() => (process.env['PATH'] = PATH))
  process.env['PATH'] = '/nonexistent'
  const node = await start(t, { 'a/main.py': pythonService('pass') })
  await node.until(() => /needs python3, which this node lacks/.test(node.manager.get('a')?.failure ?? ''))
})

test('output, logs, metrics and bad results leave the service running', { skip }, async (t) => {
  const source = pythonService(
    `@service_method
async def talk(self):
  print('{"type":"result","id":1}')
  logging.getLogger("library").warning("low on %s", "ink", extra={"left": {1}, "password": "hunter2"})
  self.metrics.increment("talks")
  self.metrics.gauge("bad", float("nan"))
  async with self.metrics.timing_context("pause"):
    return [self.context.config.node_id, self.status.value, self.data_directory != ""]
@service_method
async def bad(self, kind: str) -> dict:
  loop = {}
  loop["a"] = loop
  values = {"set": {1}, "bytes": b"", "nan": float("nan"), "object": object(), "loop": loop, "keys": {1: 1, "1": 2}}
  return None if kind == "none" else {"a": ["x" * 9_000_000 if kind == "large" else values[kind]]}
@service_method
async def any(self, value): return value
@service_method
async def ping(self): return "own"
@service_method
async def status(self): return await self.config()
async def config(self): return "own"`,
    'import logging',
  )
  const node = await start(t, { 'a/main.py': source })

  assert.deepEqual(await node.call('a/talk'), ['n1', 'running', true])
  await logged(node, /type.*result/)
  await logged(node, /"WARNING".*low on ink.*"left":"\{1\}"/)
  assert.doesNotMatch(JSON.stringify(node.log), /hunter2/)
  const info = (await node.call('a/get_service_info')) as Record<string, object>
  assert.deepEqual(info['counters'], { talks: 1, metric_values_dropped: 1 })
  assert.deepEqual(Object.keys(info['timers'] ?? {}), ['pause'])

  for (const kind of ['set', 'bytes', 'nan', 'object', 'loop', 'keys']) {
    const message = /a\/bad: result\.a\[0\].* \(main\.py:12\)$/
    await assert.rejects(node.call('a/bad', { kind }), { code: 'P2P_RPC_INVALID_RESULT', message })
  }
  await assert.rejects(node.call('a/bad', { kind: 'none' }), /expected object, received null/)
  await assert.rejects(node.call('a/bad', { kind: 'large' }), /too large/)
  await assert.rejects(node.call('a/any', { value: [2 ** 53] }), /value\[0\]: is beyond/)
  await assert.rejects(node.call('a/any', { value: 1, valeu: 1 }), /valeu: unknown key; known keys: value/)
  assert.equal(await node.call('a/ping'), 'own')
  assert.equal(await node.call('a/status'), 'own')
  assert.equal(node.instances('a')[0]?.restarts, 0)
})

test('a blocking method is not taken for dead, but a stuck event loop is', { skip }, async (t) => {
  const source = pythonService(
    `released = threading.Event()
@service_method
async def block(self): time.sleep(3)
@service_method
def wait(self):
  self.logger.info("waiting")
  self.released.wait()
  return asyncio.run(self.proxy.a.ping())["status"]
@service_method
async def release(self): self.released.set()
@service_method(timeout=0.2)
async def stick(self): time.sleep(3600)`,
    'import asyncio, threading, time',
  )
  const health = { kind: 'heartbeat', intervalMs: 50, timeoutMs: 400, failures: 2 }
  const manifest = JSON.stringify({ health })
  const node = await start(t, {
    'a/main.py': source,
    'a/manifest.json': manifest,
    'b/main.py': source,
    'b/manifest.json': manifest,
  })

  const waited = node.call('a/wait')
  await logged(node, /"waiting"/)
  await node.call('a/release')
  assert.equal(await waited, 'alive')

  await node.call('a/block')
  assert.partialDeepStrictEqual(node.instances('a'), [{ restarts: 0, health: 'healthy' }])

  await assert.rejects(node.call('b/stick'), { code: 'P2P_RPC_DEADLINE_EXCEEDED' })
  await node.until(() => node.instances('b').some(({ restarts, state }) => restarts === 1 && state === 'running'))
})

test('a process that dies fails its call, and is restarted', { skip }, async (t) => {
  const node = await start(t, {
    'a/main.py': pythonService('@service_method\nasync def die(self): os._exit(9)', 'import os'),
  })
  await assert.rejects(node.call('a/die'), /the process exited/)
  await node.until(() => node.instances('a').some(({ restarts, state }) => restarts === 1 && state === 'running'))
})

test('an exit or a group of errors names the line that caused it', { skip }, async (t) => {
  const source = pythonService(
    `async def divide(self): 1 / 0
async def refuse(self): raise ServiceError("SOLD_OUT", "None left")
@service_method
async def group(self, names: list[str]):
  async with asyncio.TaskGroup() as group:
    for name in names: group.create_task(getattr(self, name)())
@service_method
def leave(self): sys.exit(3)`,
    'import asyncio, sys',
  )
  const node = await start(t, { 'a/main.py': source })

  await assert.rejects(node.call('a/group', { names: ['refuse'] }), { message: 'None left' })
  await assert.rejects(node.call('a/group', { names: ['refuse', 'divide'] }), /a\/group failed/)
  await logged(node, /ZeroDivisionError: division by zero \(one of 2 errors in a group\).*at divide .*main\.py:4/)

  await assert.rejects(node.call('a/leave'), /the process exited/)
  await logged(node, /called sys\.exit.*at leave .*main\.py:11/)
  await logged(node, /exited with code 3: The service called sys\.exit/)
})

test('a subprocess finds the packages, and their frames are not taken for own code', { skip }, async (t) => {
  const source = pythonService(
    `@service_method
def fail(self): tiny.fail()
@service_method
def read(self): return subprocess.check_output([sys.executable, "-c", "import tiny; print(tiny.VERSION)"], text=True)
@service_method
def command(self): return subprocess.check_output(["tiny"], text=True)`,
    'import subprocess, sys, tiny',
  )
  const node = await start(t, {})
  node.write({
    'v1/main.py': source,
    'v1/manifest.json': '{"name":"a","pythonService":true}',
    'v1/requirements.txt': '--no-index\n--find-links .\ntiny==1\n',
  })
  await wheelOf(join(node.directory, 'v1'), '1')
  await node.manager.host.deploy(node.spec('v1'))

  assert.equal(await node.call('a/read'), '1\n')
  assert.equal(await node.call('a/command'), '1\n')

  await assert.rejects(node.call('a/fail'))
  await logged(node, /Method failed/)
  const failure = node.log.find(({ message }) => message === 'Method failed')
  const thrown = thrownErrorOf({ fieldsJson: JSON.stringify(failure?.fields) })
  assert.match(thrown?.location ?? '', /main\.py:5$/)
  assert.equal(thrown?.stack?.[0], 'at fail (site-packages/tiny.py:2)')
})

test('the configuration is checked, and changes with the secrets while the service runs', { skip }, async (t) => {
  const source = pythonService(
    `CONFIG = Config
def reconfigure(self):
  if self.config.limit < 0: raise ValueError("negative")
async def cleanup(self): self.logger.info("cleaned up")
@service_method
async def read(self):
  self.logger.info("key is %s", self.secrets["key"])
  return [self.config, self.secrets, os.environ["MODE"], os.getpid()]`,
    'import dataclasses, os\n@dataclasses.dataclass\nclass Config:\n  limit: int\n  unit: str = "kg"',
  )
  const node = await start(t, {})
  const manifest = { name: 'a', pythonService: true, reload: 'signal', secrets: ['key'], env: { MODE: 'test' } }
  node.write({ 'v1/main.py': source, 'v1/manifest.json': JSON.stringify(manifest) })
  const specOf = (limit: unknown, key = 'first-secret') =>
    node.spec('v1', { name: 'a', config: { limit }, secrets: { key } })
  const { host } = node.manager

  const { configIssues } = await host.describe(specOf('1'))
  assert.deepEqual(configIssues, [{ key: 'config.limit', message: 'expected integer, received string' }])

  await host.deploy(specOf(1))
  const [, , , pid] = (await node.call('a/read')) as unknown[]
  await host.deploy(specOf(2, 'second-secret'))
  await assert.rejects(host.deploy(specOf(-1)), /ValueError: negative \(main\.py:\d+\)/)
  assert.deepEqual(await node.call('a/read'), [{ limit: 2, unit: 'kg' }, { key: 'second-secret' }, 'test', pid])

  await host.stop('a')
  await logged(node, /cleaned up/)
  assert.doesNotMatch(JSON.stringify(node.log), /(first|second)-secret/)
})

test('type hints become schemas, and the hinted values reach the method', { skip }, async (t) => {
  const head = `import sys; sys.path.append(${JSON.stringify(PYTHON_TOOLS)})
import dataclasses, datetime, decimal, typing, uuid, pydantic
class Cat(pydantic.BaseModel):
  name: str = pydantic.Field(pattern="^[A-Z]")
  kittens: list["Cat"] = []
@dataclasses.dataclass
class Card:
  kind: typing.Literal["card"]
@dataclasses.dataclass
class Cash:
  kind: typing.Literal["cash"]`
  const hints: [hint: string, value: unknown, read: string][] = [
    ['datetime.date', '2030-01-31', 'datetime.date(2030, 1, 31)'],
    ['datetime.time', '12:00:00.5', 'datetime.time(12, 0, 0, 500000)'],
    ['datetime.datetime', '2030-01-31T12:00:00.000001', 'datetime.datetime(2030, 1, 31, 12, 0, 0, 1)'],
    ['decimal.Decimal', '19.90', "Decimal('19.90')"],
    ['uuid.UUID', '00000000-0000-0000-0000-000000000001', "UUID('00000000-0000-0000-0000-000000000001')"],
    ['bytes', 'aGk=', "b'hi'"],
    ['float', 2 ** 60, '1.152921504606847e+18'],
    ['typing.Union[float, int]', 1, '1'],
    ['tuple[int, str]', [1, 'a'], "(1, 'a')"],
    ['set[int]', [1], '{1}'],
    ['typing.Dict[int, float]', { 1: 2 }, '{1: 2.0}'],
    ['typing.Union[Card, Cash]', { kind: 'cash' }, "Cash(kind='cash')"],
    ['str = None', null, 'None'],
    ['"Absent"', 1, '1'],
    ['Cat', { name: 'A', kittens: [{ name: 'B' }] }, "Cat(name='A', kittens=[Cat(name='B', kittens=[])])"],
    ['typing.Annotated[int, pydantic.Field(gt=0), "How many"]', 1, '1'],
  ]
  const methods = hints.map(([hint], at) => `@service_method\nasync def m${at}(self, it: ${hint}): return repr(it)`)
  const cat = '@service_method\nasync def cat(self, it: Cat) -> Cat:\n  """Returns it."""\n  return it'
  const node = await start(t, {
    'a/main.py': pythonService([...methods, cat].join('\n'), head),
    'a/manifest.json': JSON.stringify({ permissions: { read: [PYTHON_TOOLS] } }),
  })
  assert.equal(node.manager.get('a')?.failure, undefined)

  for (const [at, [hint, it, read]] of hints.entries()) assert.equal(await node.call(`a/m${at}`, { it }), read, hint)
  assert.deepEqual(await node.call('a/cat', { it: { name: 'A' } }), { name: 'A', kittens: [] })

  const refusal = (message: RegExp) => ({ code: 'P2P_RPC_INVALID_PARAMS', message })
  await assert.rejects(node.call('a/cat', { it: { name: 'a' } }), refusal(/it\.name: String should match/))
  await assert.rejects(node.call('a/m0', { it: '2030-02-30' }), refusal(/it: expected a date/))
  await assert.rejects(node.call('a/m2', { it: '2030-01-31T12:00:00.0000001Z' }), refusal(/microsecond/))
  await assert.rejects(node.call('a/m15', { it: 0 }), refusal(/greater than 0/))

  const described = new Map(node.manager.get('a')?.methods.map((each) => [each.name, each]))
  assert.deepEqual(described.get('m13')?.undescribed, ['params.it (Absent)'])
  assert.partialDeepStrictEqual(described.get('cat'), { description: 'Returns it.', result: { required: ['name'] } })
  assert.deepEqual(described.get('m0')?.params, {
    type: 'object',
    properties: { it: { type: 'string', format: 'date' } },
    required: ['it'],
    additionalProperties: false,
  })
})

test('requirements.txt is installed once for each content', { skip }, async (t) => {
  const node = await start(t, {})
  const deploy = async (version: string): Promise<unknown> => {
    node.write({
      [`v${version}/main.py`]: pythonService(
        '@service_method\nasync def read(self): return tiny.VERSION',
        'import tiny',
      ),
      [`v${version}/manifest.json`]: '{"name":"a","pythonService":true}',
      [`v${version}/requirements.txt`]: `--no-index\n--find-links .\ntiny==${version}\n`,
    })
    await wheelOf(join(node.directory, `v${version}`), version)
    await node.manager.host.deploy(node.spec(`v${version}`))
    return node.call('a/read')
  }

  for (const version of ['1', '2', '3']) assert.equal(await deploy(version), version)
  await node.manager.host.restart('a')
  assert.equal(node.log.filter(({ message }) => message.startsWith('Installing the packages')).length, 3)
  assert.equal(readdirSync(join(node.state, 'services/a/python')).length, 2)
})
