/* The project "shop". Its two drivers have the same methods, each of which uses one feature of its SDK `count` times or with `count` rows.
 * They are open to viewers, so that starting one does not wait for the audit log. */

const WORKER = `import { defineService, method } from 'p2p-core/service'
const open = (handler, options) => method({ description: 'x', public: true, handler, ...options })
const rows = ({ count }) => Array.from({ length: count }, (_, id) => ({ id, item: 'lamp', cents: 4900 }))
let heard = 0
export default defineService({ name: 'worker', version: '1.0.0', description: 'Responds',
  initialize: (service) => void service.events.subscribe('orders.paid', () => void heard++),
  methods: {
    echo: open((params) => params),
    cached: open(rows, { cacheTtlMs: 3_600_000 }),
    items: open(async function* (params) { yield* rows(params) }, { stream: true }),
    heard: open(() => heard),
    fail: open(({ n }) => { throw new Error('Order ' + n + ' has no address') }),
  },
})`

const TYPESCRIPT = `import { defineService, method } from 'p2p-core/service'
const open = (work) => method({ description: 'x', public: true, requiredRole: 'viewer', timeoutMs: 600_000,
  handler: async ({ count }, call) => (await work(count, call.service), call.traceId) })
const repeat = (work) => open(async (count, service) => { for (let n = 0; n < count; n++) await work(n, service) })
export default defineService({ name: 'typescript', version: '1.0.0', description: 'Uses the SDK', methods: {
  calls: repeat((n, { proxy }) => proxy.worker.echo({ n })),
  rows: open((count, { proxy }) => proxy.worker.echo({ rows: Array.from({ length: count }, (_, id) => ({ id, item: 'lamp', cents: 4900 })) })),
  cached: open((count, { proxy }) => proxy.worker.cached({ count })),
  stream: open(async (count, { proxy }) => { for await (const _ of await proxy.worker.items({ count })); }),
  publish: open(async (count, { proxy, events }) => {
    const last = (await proxy.worker.heard({})) + count
    for (let n = 0; n < count; n++) await events.publish('orders.paid', { n })
    while ((await proxy.worker.heard({})) < last);
  }),
  queue: repeat((n, { proxy }) => proxy.worker.later.echo({ n })),
  results: repeat(async (n, { proxy, tasks }) => tasks.result((await proxy.worker.later.echo({ n })).task)),
  log: repeat((n, { logger }) => logger.info('Order ' + n + ' was paid', { n })),
  timings: repeat((n, { metrics }) => metrics.timing('checkout', n)),
  backlog: open((count, { proxy }) => Promise.all(Array.from({ length: count }, (_, n) => proxy.worker.later.echo({ n }, { delayMs: 86_400_000 })))),
} })`

const PYTHON = `from layers.service import BaseService, service_method

method = service_method(public=True, required_role="viewer", timeout=600)

class Run(BaseService):
    @method
    async def calls(self, count: int):
        for n in range(count): await self.proxy.worker.echo(n=n)

    @method
    async def rows(self, count: int):
        await self.proxy.worker.echo(rows=[{"id": id, "item": "lamp", "cents": 4900} for id in range(count)])

    @method
    async def cached(self, count: int):
        await self.proxy.worker.cached(count=count)

    @method
    async def stream(self, count: int):
        async for _ in await self.proxy.worker.items(count=count): pass

    @method
    async def publish(self, count: int):
        last = await self.proxy.worker.heard() + count
        for n in range(count): await self.events.publish("orders.paid", {"n": n})
        while await self.proxy.worker.heard() < last: pass

    @method
    async def queue(self, count: int):
        for n in range(count): await self.proxy.worker.later.echo(n=n)

    @method
    async def results(self, count: int):
        for n in range(count): await self.tasks.result((await self.proxy.worker.later.echo(n=n))["task"])

    @method
    async def log(self, count: int):
        for n in range(count): self.logger.info(f"Order {n} was paid", extra={"n": n})

    @method
    async def timings(self, count: int):
        for n in range(count): self.metrics.timer("checkout", n)
`

export const SHOP_FILES = { 'worker/main.js': WORKER, 'typescript/main.js': TYPESCRIPT, 'python/main.py': PYTHON }
