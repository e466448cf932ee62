/* Python code behaves in a service as under uvicorn. Set P2P_TEST_PYTHON to the folder of another python3, which needs fastapi and uvicorn. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { PYTHON_TOOLS, SQL_CLIENTS } from '../../../scripts/parts.ts'
import { runChild } from '../../../src/platform/os/index.ts'
import { isStream } from '../../../src/rpc/index.ts'
import { isLeftOut } from '../support/left-out.ts'
import { pythonService } from '../support/python-service.ts'
import { type ServiceNode, startServices } from '../support/service-node.ts'

const skip = isLeftOut('python tools')
const OTHER_PYTHON = process.env['P2P_TEST_PYTHON']
process.env['PATH'] = `${OTHER_PYTHON ?? '/usr/bin'}:${process.env['PATH']}`
const WITH_TOOLS = `import sys; sys.path.append(${JSON.stringify(PYTHON_TOOLS)})`

async function start(...args: Parameters<typeof startServices>): Promise<ServiceNode> {
  const node = await startServices(...args)
  await node.manager.settled()
  return node
}

function logged(node: ServiceNode, pattern: RegExp): Promise<void> {
  return node.until(() => node.log.some((entry) => pattern.test(JSON.stringify(entry))))
}

async function read(node: ServiceNode, method: string, params?: object): Promise<unknown> {
  const result = await node.call(method, params)
  if (!isStream(result)) return result

  const items: unknown[] = []
  for await (const item of result) items.push(item)
  return items
}

const UNDER_UVICORN = `${WITH_TOOLS}
import inspect, json, socket, threading, urllib.request, fastapi, snippets, uvicorn
from fastapi.responses import StreamingResponse

def route(function):
  async def lines():
    async for item in function(): yield json.dumps(item) + ","
  if inspect.isasyncgenfunction(function): return lambda: StreamingResponse(lines())
  if inspect.isgeneratorfunction(function): return lambda: StreamingResponse(json.dumps(it) + "," for it in function())
  return function

if __name__ == "__main__":
  app, names, listener = fastapi.FastAPI(), sys.argv[1:], socket.create_server(("127.0.0.1", 0))
  for name in names: app.get("/" + name)(route(getattr(snippets, name)))
  server = uvicorn.Server(uvicorn.Config(app, log_level="error", loop="asyncio", http="h11"))
  def ask(name):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    text = opener.open(f"http://127.0.0.1:{listener.getsockname()[1]}/{name}").read().decode()
    return json.loads(f"[{text[:-1]}]" if name.startswith("stream") else text)
  def visit():
    try: print(json.dumps({name: ask(name) for name in names}))
    finally: server.should_exit = True
  threading.Thread(target=visit).start()
  server.run([listener])`

test('snippets give the same results as under uvicorn', { skip }, async (t) => {
  const snippets = readFileSync(join(import.meta.dirname, '../support/python-snippets.py'), 'utf8')
  const names = [...snippets.matchAll(/^(?:async )?def (\w+)\(\)/gm)].map(([, name = '']) => name)
  const methods = names.map((name) => `${name} = staticmethod(service_method(snippets.${name}))`)
  const node = await start(t, {
    'a/main.py': pythonService(methods.join('\n'), `${WITH_TOOLS}\nfrom . import snippets`),
    'a/manifest.json': JSON.stringify({ permissions: { read: [PYTHON_TOOLS] } }),
    'a/snippets.py': snippets,
    'a/server.py': UNDER_UVICORN,
  })

  const { stdout } = await runChild('python3', ['-B', 'server.py', ...names], { cwd: join(node.directory, 'a') })
  const expected = JSON.parse(stdout) as Record<string, unknown>
  for (const name of names) assert.deepEqual(await read(node, `a/${name}`), expected[name], name)
})

test('a stream keeps its thread, sees a cancellation at its yield, and is closed', { skip }, async (t) => {
  const source = pythonService(
    `@service_method
def rows(self):
  tenant.set("bakery")
  database = sqlite3.connect(":memory:")
  try:
    while True: yield [tenant.get(), *database.execute("SELECT 1").fetchone()]
  finally: self.logger.info("closed for %s", tenant.get())
@service_method
async def endless(self):
  token = tenant.set("mill")
  try:
    while True: yield 1
  finally:
    tenant.reset(token)
    self.logger.info("closed async")
@service_method
async def interrupted(self):
  asyncio.get_running_loop().call_soon(asyncio.current_task().cancel)
  try: yield 1
  except asyncio.CancelledError: yield "seen"
@service_method
def failing(self):
  yield 1
  raise ServiceError("GONE", "No more")`,
    'import asyncio, contextvars, sqlite3; tenant = contextvars.ContextVar("tenant")',
  )
  const node = await start(t, { 'a/main.py': source })
  const open = async (method: string) => ((await node.call(method)) as AsyncIterable<unknown>)[Symbol.asyncIterator]()

  // More than there are threads for calls.
  const streams = await Promise.all(Array.from({ length: 45 }, () => open('a/rows')))
  for (const rows of [...streams, ...streams]) assert.deepEqual((await rows.next()).value, ['bakery', 1])
  for (const rows of streams) await rows.return?.()
  await node.until(() => node.log.filter(({ message }) => message === 'closed for bakery').length === 45)

  const endless = await open('a/endless')
  await endless.next()
  await endless.return?.()
  await logged(node, /closed async/)

  assert.deepEqual(await read(node, 'a/interrupted'), [1, 'seen'])
  await assert.rejects(read(node, 'a/failing'), { message: 'No more' })
})

const ALEMBIC_INI = `[loggers]\nkeys = root\n[handlers]\nkeys = console\n[formatters]\nkeys = generic
[logger_root]\nlevel = WARNING\nhandlers = console
[handler_console]\nclass = StreamHandler\nargs = (sys.stderr,)\nformatter = generic
[formatter_generic]\nformat = %(levelname)-5.5s [%(name)s] %(message)s`

test('each record is logged once, with its level and trace, however logging is configured', { skip }, async (t) => {
  const configurations = [
    `logging.config.fileConfig(io.StringIO(${JSON.stringify(ALEMBIC_INI)}))`,
    'logging.config.dictConfig({"version": 1})',
    'logging.config.dictConfig({"version": 1, "root": {"handlers": []}})',
    'logging.basicConfig(force=True, stream=sys.stdout, format="%(asctime)s %(message)s")',
    'logging.basicConfig(force=True, filename=os.devnull)',
    '[it.addHandler(logging.StreamHandler()) for it in (library, logging.root)]',
    'logging.root.handlers.clear(); logging.shutdown()',
  ]
  const source = pythonService(
    `@service_method
def run(self, code: str, mark: str):
  exec(code)
  self.logger.error("own %s", mark, extra={"order": 1})
  library.error("library %s", mark, extra={"order": 1})
  print("done", mark, file=sys.stderr)`,
    `import io, logging.config, os, sys; library = logging.getLogger("library")
class Redacting(logging.Formatter):
  def format(self, record): return "redacted"`,
  )
  const node = await start(t, { 'a/main.py': source })
  const run = async (code: string, mark: string) => {
    await node.call('a/run', { code, mark })
    await logged(node, new RegExp(`done ${mark}`))
    return node.log.filter(({ message }) => new RegExp(`(own|library) ${mark}`).test(message))
  }

  for (const [at, code] of configurations.entries()) {
    const entries = await run(code, `m${at}`)
    assert.deepEqual(
      entries.map(({ level, message }) => `${level} ${message}`),
      [`ERROR own m${at}`, `ERROR library m${at}`],
      code,
    )
    for (const entry of entries) assert.match(JSON.stringify(entry), /^(?=.*0123456789abcdef)(?=.*"order":1)/)
  }

  const explicit = await run('logging.config.dictConfig({"version": 1, "disable_existing_loggers": True})', 'off')
  assert.deepEqual(
    explicit.map(({ message }) => message),
    ['own off'],
  )
  assert.deepEqual(await run('logging.basicConfig(); logging.root.handlers[0].setFormatter(Redacting())', 'own'), [])
  await logged(node, /redacted/)
})

test('finalizers may log and count at any point', { skip }, async (t) => {
  const source = pythonService(
    `@service_method
async def spin(self):
  def work():
    # The collector may run between any two lines, so this runs a finalizer at each line of the host.
    def trace(frame, *_):
      if "/layers/" not in frame.f_code.co_filename: return None
      Noisy(self)
      return trace
    sys.settrace(trace)
    self.logger.info("outer")
    self.metrics.timer("outer", 1)
    self.metrics.snapshot()
    self.events.publish("outer")
    sys.settrace(None)
  await asyncio.gather(*(asyncio.to_thread(work) for _ in range(3)))
  self.logger.info("finished")
  return next(numbers)`,
    `import asyncio, itertools, sys
numbers = itertools.count()
class Noisy:
  def __init__(self, service): self.service = service
  def __del__(self):
    number = next(numbers)
    self.service.logger.info("finalized")
    self.service.metrics.timer(f"t{number % 200}", 1)`,
  )
  const node = await start(t, { 'a/main.py': source })
  assert.ok(Number(await node.call('a/spin')) > 100)
  await logged(node, /"finished"/)
  assert.doesNotMatch(JSON.stringify(node.log), /Traceback|Exception ignored/)
})

test('a plain method awaits on the event loop of the service', { skip }, async (t) => {
  const source = pythonService(
    `async def initialize(self):
  self.loop = asyncio.get_running_loop()
  self.events.subscribe("done", lambda data: self.logger.info("heard %s", data))
async def is_home(self): return asyncio.get_running_loop() is self.loop
async def forever(self):
  try: await asyncio.Event().wait()
  finally: self.logger.info("unwound")
@service_method
def work(self):
  run_async(self.events.publish("done", 1))
  asyncio.run(self.events.publish("done", 2))
  self.events.publish("done", 3)
  return [run_async(self.is_home()), run_async(self.proxy.a.ping())["status"]]
@service_method(timeout=0.2)
def wait(self): run_async(self.forever())
@service_method
async def misplaced(self): run_async(self.loop.create_future())
@service_method
def foreign(self):
  async def wait(): await self.loop.create_future()
  asyncio.run(wait())
@service_method
async def forget(self):
  self.events.publish("not a topic")
  self.proxy.a.ping()`,
    'import asyncio',
  )
  const node = await start(t, { 'a/main.py': source })

  assert.deepEqual(await node.call('a/work'), [true, 'alive'])
  for (const data of [1, 2, 3]) await logged(node, new RegExp(`heard ${data}`))
  await assert.rejects(node.call('a/wait'), { code: 'P2P_RPC_DEADLINE_EXCEEDED' })
  await logged(node, /unwound/)

  await assert.rejects(node.call('a/misplaced'))
  await logged(node, /run_async would block the event loop/)
  await assert.rejects(node.call('a/foreign'))
  await logged(node, /different loop.*use run_async/)
  await node.call('a/forget')
  await logged(node, /"ERROR".*Cannot publish not a topic/)
  await logged(node, /proxy\.a\.ping' was never awaited/)
})

for (const [keyword, wait] of [['async def', 'await '] as const, ['def', ''] as const]) {
  test(`around_call as "${keyword}" wraps calls, streams and events`, { skip }, async (t) => {
    const source = pythonService(
      `def initialize(self): self.events.subscribe("ordered", self.heard)
${keyword} around_call(self, incoming, next):
  if incoming.params.get("name") == "mallory": raise ServiceError("DENIED", f"No {incoming.method}")
  if "name" in incoming.params: incoming.params["name"] += "!"
  token = opened.set(threading.get_ident())
  try: return ${wait}super().around_call(incoming, next)
  finally:
    opened.reset(token)
    self.logger.info("left %s", incoming.method)
def facts(self, name): return [name, opened.get() == threading.get_ident()]
def heard(self, data): self.logger.info("heard %s", opened.get() > 0)
@service_method
def plain(self, name: str): return self.facts(name)
@service_method
async def awaiting(self, name: str): return self.facts(name)
@service_method
def plain_stream(self, name: str): yield from self.facts(name)
@service_method
async def awaiting_stream(self, name: str):
  for item in self.facts(name): yield item
@service_method
async def order(self): await self.events.publish("ordered", {})`,
      'import contextvars, threading; opened = contextvars.ContextVar("opened")',
    )
    const cached = `${keyword} around_call(self, incoming, next): pass\n@service_method(cache_ttl=1)\ndef a(self): pass`
    const node = await start(t, { 'a/main.py': source, 'cached/main.py': pythonService(cached) })

    for (const method of ['plain', 'awaiting', 'plain_stream', 'awaiting_stream']) {
      const isSameThread = method.startsWith('plain') === (keyword === 'def')
      assert.deepEqual(await read(node, `a/${method}`, { name: 'ada' }), ['ada!', isSameThread], method)
      await logged(node, new RegExp(`"left ${method}"`))
      await assert.rejects(node.call(`a/${method}`, { name: 'mallory' }), { message: `No ${method}` })
    }
    await node.call('a/order')
    await logged(node, /heard True/)
    await node.until(() => /would bypass around_call/.test(node.manager.get('cached')?.failure ?? ''))
  })
}

test('stuck threads make an instance unhealthy until they return, and then get it replaced', { skip }, async (t) => {
  const source = pythonService(
    `released = threading.Semaphore(0)
@service_method(timeout=1)
def compare(self): self.released.acquire()
@service_method
def quote(self): return os.getpid()
@service_method
async def release(self):
  self.released.release(20)
  _stuck.REPLACE_SECONDS = 0`,
    'import os, threading; from layers import _stuck; _stuck.STUCK_SECONDS = 0; _stuck.CHECK_SECONDS = 0.05',
  )
  const node = await start(t, { 'a/main.py': source })
  const stick = (length: number) => Promise.allSettled(Array.from({ length }, () => node.call('a/compare')))
  const pid = await node.call('a/quote')

  await stick(20)
  await node.until(() => node.instances('a')[0]?.health === 'failing')
  assert.match(node.instances('a')[0]?.reason ?? '', /threads are stuck .*\(20 in compare\)/)
  await node.call('a/release')
  await node.until(() => node.instances('a')[0]?.health === 'healthy')
  assert.equal(await node.call('a/quote'), pid)

  const [{ id } = { id: '' }] = node.instances('a')
  await stick(45)
  await node.until(() => node.instances('a').every((each) => each.id !== id && each.state === 'running'))
  assert.notEqual(await node.call('a/quote'), pid)
})

test('Django gets a working connection in each call, and leaves none open', {
  skip: skip || isLeftOut('sql clients'),
}, async (t) => {
  const source = pythonService(
    `@service_method
def plain(self): return use_and_break()
@service_method
async def awaiting(self): return await sync_to_async(use_and_break)()
@service_method
def rows(self): yield use_and_break()
@service_method
async def left_open(self):
  self.logger.error("still logging")
  return sum(it.connection is not None for it in opened)`,
    `import django
from asgiref.sync import sync_to_async
from django import conf, db
conf.settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db"}}, LOGGING={"version": 1})
django.setup()
opened = []
def use_and_break():
  row = db.connection.cursor().execute("SELECT 7").fetchone()
  opened.append(db.connections["default"])
  db.connection.connection.close()
  return row[0]`,
  )
  const wheels = join(SQL_CLIENTS, 'wheels')
  const node = await start(t, {
    'a/main.py': `import glob, sys; sys.path += glob.glob(${JSON.stringify(`${wheels}/*-any.whl`)})\n${source}`,
    'a/manifest.json': JSON.stringify({ permissions: { read: [wheels] } }),
  })
  assert.equal(node.manager.get('a')?.failure, undefined)

  for (const method of ['plain', 'plain', 'awaiting', 'awaiting']) assert.equal(await node.call(`a/${method}`), 7)
  assert.deepEqual(await read(node, 'a/rows'), [7])
  assert.equal(await node.call('a/left_open'), 0)
  await logged(node, /still logging/)
})
