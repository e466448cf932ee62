import { defineConfig, defineService, method, z } from 'p2p-core/service'
import { db, openDatabase } from '../database.ts'

const TABLES = `
  CREATE TABLE IF NOT EXISTS invoices (order_id text PRIMARY KEY, number text NOT NULL, cents int NOT NULL);
  CREATE TABLE IF NOT EXISTS credits (id text PRIMARY KEY, order_id text NOT NULL REFERENCES invoices, cents int NOT NULL)`

const config = defineConfig(z.strictObject({ prefix: z.string() }))

export default defineService({
  name: 'invoices',
  version: '1.0.0',
  description: 'Writes invoices',
  config,
  initialize: (service) => openDatabase(service, TABLES),
  methods: {
    write: method({
      description: 'Writes the invoice of an order',
      on: 'orders.placed',
      params: z.object({ order: z.string(), cents: z.int() }),
      async handler({ order, cents }, { service }) {
        const number = `${config.of(service).prefix}-${order}`

        // An event can arrive twice.
        await db.query('INSERT INTO invoices VALUES ($1, $2, $3) ON CONFLICT DO NOTHING', [order, number, cents])
      },
    }),
    find: method({
      description: 'Returns the invoice of an order, or null',
      callers: ['orders'],
      idempotent: true,
      params: z.strictObject({ order: z.string() }),
      result: z.object({ cents: z.int() }).nullable(),
      async handler({ order }) {
        const { rows } = await db.query('SELECT cents FROM invoices WHERE order_id = $1', [order])
        return rows[0] ?? null
      },
    }),
    credit: method({
      description: 'Credits an amount to the customer of an order, once for each ID',
      callers: ['orders'],
      idempotent: true,
      params: z.strictObject({ id: z.string(), order: z.string(), cents: z.int() }),
      async handler({ id, order, cents }) {
        await db.query('INSERT INTO credits VALUES ($1, $2, $3) ON CONFLICT DO NOTHING', [id, order, cents])
      },
    }),
    list: method({
      description: 'Lists the invoices',
      public: true,
      result: z.array(z.object({ number: z.string(), cents: z.int() })),
      async handler() {
        const { rows } = await db.query('SELECT number, cents FROM invoices ORDER BY number')
        return rows
      },
    }),
  },
})
