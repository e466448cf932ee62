import { defineService, method, z } from 'p2p-core/service'

export const PARAMS = z.object({ host: z.string(), tags: z.array(z.string()), text: z.string(), count: z.number() })

/** Echoes its parameters after validating them with a schema, as a real service would. */
export default defineService({
  name: 'echo',
  version: '1.0.0',
  description: 'Echoes its parameters',
  methods: {
    say: method({
      description: 'Echoes its parameters',
      public: true,
      params: PARAMS,
      handler: (params) => params,
    }),
    pour: method({
      description: 'A stream of bytes',
      public: true,
      stream: true,
      params: z.object({ items: z.int(), bytes: z.int() }),
      async *handler({ items, bytes }) {
        const item = new Uint8Array(bytes).fill(7)
        for (let i = 0; i < items; i++) yield item
      },
    }),
  },
})
