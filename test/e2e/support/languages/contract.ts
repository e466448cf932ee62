/* The TypeScript side of test/e2e/service/languages.test.ts. contract.py has the same methods. */
import { once } from 'node:events'
import { defineService, method, ServiceError, type ServiceRuntime, z } from 'p2p-core/service'

const ORDER = z.strictObject({
  id: z.int(),
  price: z.number(),
  size: z.enum(['small', 'large']),
  state: z.enum(['open', 'paid']),
  placed: z.date(),
  note: z.string().nullable(),
  lines: z.array(z.looseObject({ item: z.string(), count: z.int() })),
  labels: z.record(z.string(), z.boolean()),
  get parts() {
    return z.array(ORDER).default([])
  },
  channel: z.string().default('web'),
})
const OBJECT = z.record(z.string(), z.unknown())
const TARGET = z.object({ to: z.string(), method: z.string(), params: OBJECT })
const OPTIONS = { description: '', public: true }

const marks = new Map<string, unknown>()

function note({ logger }: ServiceRuntime, key: string, value: unknown = null): void {
  marks.set(key, value)
  logger.info(`marked ${key}`)
}

export default defineService({
  name: 'contract',
  version: '1.0.0',
  description: '',
  initialize(service) {
    service.events.subscribe<{ key: string; value: unknown }>(`to.${service.name}`, ({ key, value }) =>
      note(service, key, value),
    )
  },
  methods: {
    marked: method({ ...OPTIONS, params: z.object({ key: z.string() }), handler: ({ key }) => marks.get(key) }),
    echo: method({ ...OPTIONS, handler: ({ value }) => value }),
    order: method({ ...OPTIONS, params: z.strictObject({ order: ORDER }), handler: ({ order }) => order }),
    integer: method({ ...OPTIONS, params: z.object({ value: z.int() }), handler: ({ value }) => String(value) }),
    parse: method({
      ...OPTIONS,
      params: z.object({ digits: z.string() }),
      handler: ({ digits }) => ({ value: integerOf(digits) }),
    }),
    refuse: method({
      ...OPTIONS,
      params: z.object({ reason: z.string(), message: z.string(), details: OBJECT }),
      handler({ reason, message, details }) {
        throw new ServiceError(reason, message, details)
      },
    }),
    crash: method({
      ...OPTIONS,
      params: z.object({ text: z.string() }),
      handler({ text }) {
        throw new RangeError(text) // throws
      },
    }),
    wait: method({
      ...OPTIONS,
      params: z.object({ key: z.string() }),
      async handler({ key }, { service, signal }) {
        note(service, `${key} started`)
        await once(signal, 'abort')
        note(service, `${key} cancelled`)
      },
    }),
    count: method({
      ...OPTIONS,
      stream: true,
      params: z.object({ key: z.string(), items: z.array(z.unknown()), endless: z.boolean().default(false) }),
      async *handler({ key, items, endless }, { service }) {
        try {
          yield* items
          if (endless) for (;;) yield null
        } finally {
          note(service, `${key} closed`)
        }
      },
    }),
    context: method({
      ...OPTIONS,
      handler: (_, { traceId, caller, subject }) => ({
        traceId,
        service: caller.kind === 'node' ? caller.service : null,
        subject,
      }),
    }),
    announce: method({
      ...OPTIONS,
      params: z.object({ to: z.string(), key: z.string(), value: z.unknown() }),
      handler: ({ to, key, value }, { service }) => service.events.publish(`to.${to}`, { key, value }),
    }),
    relay: method({
      ...OPTIONS,
      params: TARGET.extend({ timeoutMs: z.int().optional() }),
      handler: ({ to, method: name, params, timeoutMs }, { service }) =>
        service.proxy[to][name](params, { timeoutMs }).then(
          (value: unknown) => ({ value }),
          ({ code, message, details }: Record<string, unknown>) => ({ error: { code, message, details } }),
        ),
    }),
    read: method({
      ...OPTIONS,
      params: z.object({ to: z.string(), params: OBJECT, count: z.int() }),
      async handler({ to, params, count }, { service }) {
        const items: unknown[] = []
        for await (const item of await service.proxy[to].count(params)) if (items.push(item) === count) break
        return items
      },
    }),
    forward: method({
      ...OPTIONS,
      params: TARGET,
      handler: ({ to, method: name, params }, { service }) => service.proxy[to][name](params),
    }),
    send_integer: method({
      ...OPTIONS,
      params: z.object({ to: z.string(), digits: z.string() }),
      handler: ({ to, digits }, { service }) => service.proxy[to].integer({ value: integerOf(digits) }),
    }),
  },
})

function integerOf(digits: string): number | bigint {
  return Number.isSafeInteger(Number(digits)) ? Number(digits) : BigInt(digits)
}
