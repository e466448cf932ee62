import { method, ServiceError, z } from 'p2p-core/service'

const HOUR = 60 * 60 * 1000
const DAY = 24 * HOUR

export const refundMethods = {
  request_refund: method({
    description: 'Starts the refund of an order, and returns its task',
    public: true,
    idempotent: true,
    params: z.strictObject({ order: z.string().min(1) }),
    result: z.object({ task: z.string() }),
    handler: ({ order }, { service }) => service.proxy.orders.later.refund({ order }, { id: order }),
  }),
  refund: method({
    description: 'Refunds an order, if that is approved within three days',
    callers: [],
    retry: { delaysMs: [DAY, 3 * DAY, 7 * DAY], except: ['NO_INVOICE'] },
    params: z.strictObject({ order: z.string() }),
    async handler({ order }, { service, task }) {
      const { invoices } = service.proxy

      const cents = await task.step('find invoice', async () => {
        const invoice = await invoices.find({ order })
        if (!invoice) throw new ServiceError('NO_INVOICE', `Order ${order} has no invoice`)
        return invoice.cents
      })

      const approval = await task.waitFor<{ by: string }>('approval', { timeoutMs: 3 * DAY })
      if (!approval) return { isRefunded: false }

      // An approval that was given by mistake can still be cancelled.
      await task.sleep('cooling-off', HOUR)

      await task.step('credit', ({ id }) => invoices.credit({ id, order, cents }))
      await task.step('announce', () => service.events.publish('orders.refunded', { order, cents, by: approval.by }))
      return { isRefunded: true }
    },
  }),
  approve_refund: method({
    description: 'Approves a refund',
    public: true,
    params: z.strictObject({ task: z.string() }),
    handler: ({ task }, { service, subject }) => service.tasks.signal(task, 'approval', { by: subject?.user }),
  }),
  refund_status: method({
    description: 'Returns the state of a refund',
    public: true,
    params: z.strictObject({ task: z.string() }),
    handler: ({ task }, { service }) => service.tasks.get(task),
  }),
}
