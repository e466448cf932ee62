import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Received, ReceivedItem, ReceivedOrAbsent, Sent } from '../../../../src/service/sdk/json-types.ts'
import {
  BaseService,
  defineService,
  method,
  type MethodCall,
  type ServiceClient,
  serviceMethod,
  type ServiceProxy,
  z,
} from '../../../../src/service/sdk/index.ts'

const shop = defineService({
  name: 'shop',
  version: '1',
  description: '',
  methods: {
    price: method({
      description: '',
      params: z.object({ id: z.number(), currency: z.string().default('EUR') }),
      result: z.object({ amount: z.number() }),
      handler: ({ id, currency }) => ({ amount: id + currency.length }),
    }),
    history: method({
      description: '',
      params: z.object({ from: z.date() }),
      result: z.object({ changes: z.array(z.object({ at: z.date().optional(), by: z.string() })) }),
      handler: ({ from }) => ({ changes: [{ at: from, by: 'Ada' }] }),
    }),
    ping: method({ description: '', handler: () => new Promise((resolve) => resolve('pong')) }),
    orders: method({
      description: '',
      stream: true,
      params: z.object({ since: z.string().optional() }),
      item: z.object({ id: z.number() }),
      async *handler({ since }, call) {
        const text: string | undefined = since
        yield { id: (text?.length ?? 0) + call.hops! }
      },
    }),
    raw: method({
      description: '',
      stream: true,
      async *handler() {
        yield Buffer.from('x')
      },
    }),
  },
})

class Run extends BaseService {
  rate = 1
  greet({ name }: { name: string }, _call?: MethodCall): { text: string } {
    return { text: name }
  }
  async later(): Promise<number> {
    return this.rate
  }
  async *tail({ lines = 1 }: { lines?: number }): AsyncGenerator<string> {
    yield 'x'.repeat(lines)
  }
}

/** The compiler checks that each line marked as an error is one. */
async function types(proxy: ServiceProxy): Promise<void> {
  const client = proxy.shop as ServiceClient<typeof shop>
  const price: { amount: number } = await client.price({ id: 1 })
  const there: { amount: number } | undefined = await client['edge-17']?.price(
    { id: 1 },
    { timeoutMs: 5, retries: 2, fallback: 0 },
  )
  const anywhere: { amount: number } = await client.remote.price({ id: 1 })
  const { changes } = await client.history({ from: new Date() })
  void (changes satisfies { at?: string | undefined; by: string }[])
  await client.history({ from: '2026-03-01' })
  // @ts-expect-error JSON carries a date as text
  changes[0]?.at?.getFullYear()
  await client.ping()
  for await (const { id } of await client.orders()) void (id satisfies number)
  for await (const { id } of await client.worker.orders({ since: 'x' })) void (id satisfies number)
  for await (const item of await client.raw({})) void (item satisfies unknown)
  // @ts-expect-error a parameter is missing
  await client.price()
  // @ts-expect-error the parameter has another type
  await client.price({ id: 'x' })
  // @ts-expect-error no such method
  await client.buy({})
  // @ts-expect-error no such method there
  await client.coordinator.buy({})
  // @ts-expect-error the items have another type
  for await (const { id } of await client.orders()) void (id satisfies string)

  const kept: { task: string } = await client.later.price({ id: 1 }, { delayMs: 60_000, subject: { user: 'ada' } })
  await client.later.orders()
  // @ts-expect-error a parameter is missing
  await client.later.price()
  // @ts-expect-error nobody waits for it
  await client.later.price({ id: 1 }, { timeoutMs: 5 })
  void kept

  for (const run of [proxy.run as ServiceClient<typeof Run>, proxy.run as ServiceClient<Run>]) {
    const text: { text: string } = await run.greet({ name: 'Ada' })
    const there: { text: string } = await run.local.greet({ name: 'Ada' }, { timeoutMs: 5 })
    const later: number = await run.later()
    await run.later.greet({ name: 'Ada' })
    for await (const line of await run.tail({})) void (line satisfies string)
    // @ts-expect-error a parameter is missing
    await run.greet()
    // @ts-expect-error what every service has is not called by others
    await run.initialize()
    // @ts-expect-error no method
    await run.rate()
    void [text, there, later]
  }
  void [price, there, anywhere]

  void method({
    description: '',
    stream: true,
    item: z.object({ id: z.number() }),
    // @ts-expect-error the item has another type
    async *handler() {
      yield { id: 'x' }
    },
  })
  // @ts-expect-error a method that streams has no result
  void method({ description: '', stream: true, result: z.string(), async *handler() {} })
  void serviceMethod({ description: '', stream: true, item: z.number() }) satisfies unknown
}

type Json = string | number | boolean | null | Json[] | { [key: string]: Json }
type Same<A, B> = [A, B] extends [B, A] ? true : false

/** The compiler checks that each is true. */
const RECEIVED: [
  Same<Received<{ name: string } | undefined>, { name: string } | null>,
  Same<Received<{ list: (Date | undefined)[]; note?: string }>, { list: (string | null)[]; note?: string }>,
  Same<Received<[Date, undefined, 1]>, [string, null, 1]>,
  Same<Received<{ link: URL; price: { toJSON(): number } }>, { link: string; price: number }>,
  Same<Received<{ name: string; greet(): string }>, { name: string }>,
  Same<Received<Set<string> | Map<string, 1> | Buffer | bigint>, never>,
  Same<Received<{ any: unknown }>, { any: unknown }>,
  Same<Received<Json>, Json>,
  Same<ReceivedItem<Buffer | undefined>, Uint8Array | null>,
  Same<ReceivedOrAbsent<Date | undefined>, string | undefined>,
  Same<Sent<{ at: Date; tags: Set<string> }>, { at: Date | string; tags: never }>,
] = [true, true, true, true, true, true, true, true, true, true, true]

test("types a client's methods and targets, for both definitions and classes", () => {
  assert.equal(typeof types, 'function')
  assert.ok(RECEIVED.every(Boolean))
})
