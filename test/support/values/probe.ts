/* A service that sends the value of an expression along any path, and reports what has arrived. probe.py has the same methods. */
import { inspect, isDeepStrictEqual } from 'node:util'
import { defineService, method, type MethodCall, type ServiceRuntime, z } from 'p2p-core/service'

export interface Order {
  /** The service that receives the value, or that is asked to return it. */
  to: string
  way: string
  source: string
  id: string
}

export interface Outcome {
  /** The value, or a description of it if it is not pure JSON. */
  arrived?: unknown
  error?: string
}

// oxlint-disable-next-line no-eval -- an expression can make any value
const make = (source: string): unknown => (0, eval)(`(${source})`)

function report(value: unknown): Outcome {
  if (value instanceof Uint8Array) return { arrived: `bytes ${Buffer.from(value).toString('hex')}` }
  const isJson = value !== undefined && isDeepStrictEqual(value, JSON.parse(JSON.stringify(value)))
  return { arrived: isJson ? value : `not JSON: ${inspect(value)}` }
}

async function send({ to, way, source, id }: Order, { proxy, events, tasks }: ServiceRuntime): Promise<Outcome> {
  const other = proxy[to]
  const queue = async (name: string, params: object): Promise<string> => (await other.later[name](params)).task

  switch (way) {
    case 'parameter':
      return other.show({ value: make(source) })
    case 'result':
      return report(await other.make({ source }))
    case 'item':
      for await (const item of await other.stream({ source })) return report(item)
      return { error: 'no item' }
    case 'task':
      return tasks.result(await queue('show', { value: make(source) }))
    case 'task result':
      return report((await tasks.result(await queue('make', { source }))) ?? null)
    case 'step':
      return tasks.result(await queue('step', { source }))
    case 'progress':
      return tasks.result(await queue('progress', { source }))
    case 'signal': {
      const task = await queue('wait', {})
      await tasks.signal(task, 'go', { value: make(source) })
      return tasks.result(task)
    }
    default:
      await events.publish(`${way}.${to}`, { id, value: make(source) })
      return other.heard({ id })
  }
}

export function probe(name: string) {
  const heard = new Map<string, PromiseWithResolvers<Outcome>>()
  const slot = (id: string): PromiseWithResolvers<Outcome> => {
    if (!heard.has(id)) heard.set(id, Promise.withResolvers())
    return heard.get(id) as PromiseWithResolvers<Outcome>
  }
  const HEARD = z.object({ id: z.string(), value: z.unknown().optional() })
  const hear = ({ id, value = null }: z.infer<typeof HEARD>): void => slot(id).resolve(report(value))
  const define = <Params>(handler: (params: Params, call: MethodCall) => unknown) => ({
    description: '',
    public: true,
    timeoutMs: 120_000,
    handler,
  })

  return defineService({
    name,
    version: '1.0.0',
    description: '',
    initialize: ({ events }) => void events.subscribe(`subscribe.${name}`, hear, { data: HEARD }),
    methods: {
      send: define(({ orders }: { orders: Order[] }, { service }) =>
        Promise.all(orders.map((order) => send(order, service).catch((error: Error) => ({ error: error.message })))),
      ),
      show: define(({ value = null }: { value: unknown }) => report(value)),
      make: define(({ source }: Order) => make(source)),
      stream: method({
        description: '',
        stream: true,
        async *handler({ source }) {
          yield make(source as string)
        },
      }),
      step: define(async ({ source }: Order, { task }) => report((await task.step('a', () => make(source))) ?? null)),
      progress: define(async ({ source }: Order, { task, service }) => {
        try {
          task.progress(make(source))
        } catch (error) {
          return { error: (error as Error).message }
        }
        for (;;) {
          const info = await service.tasks.get(task.id)
          if ('progress' in info) return report(info.progress)
        }
      }),
      wait: define(async (_, { task }) => report((await task.waitFor('go')).value ?? null)),
      hear: method({ description: '', on: `on.${name}`, params: HEARD, handler: hear }),
      heard: define(({ id }: Order) => slot(id).promise),
    },
  })
}
