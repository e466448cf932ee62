import { defineService, method, z } from 'p2p-core/service'
import { refundMethods } from './refunds.ts'

export default defineService({
  name: 'orders',
  version: '1.0.0',
  description: 'Takes orders',
  methods: {
    place: method({
      description: 'Places an order. The caller chooses its ID, so that a retry does not order twice',
      public: true,
      idempotent: true,
      params: z.strictObject({ order: z.string().min(1), item: z.string() }),
      result: z.object({ cents: z.int() }),
      async handler({ order, item }, { service }) {
        const { stock } = service.proxy

        const { cents } = await stock.reserve({ order, item })
        await stock.later.ship({ order })
        await service.events.publish('orders.placed', { order, cents })

        return { cents }
      },
    }),
    ...refundMethods,
  },
})
