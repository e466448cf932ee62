import { defineService, method, ServiceError, z } from 'p2p-core/service'
import { db, openDatabase } from '../database.ts'

const TABLES = `
  CREATE TABLE IF NOT EXISTS items (name text PRIMARY KEY, cents int NOT NULL);
  CREATE TABLE IF NOT EXISTS units (
    id int PRIMARY KEY,
    item text NOT NULL REFERENCES items,
    order_id text UNIQUE,
    is_shipped boolean NOT NULL DEFAULT false
  );
  INSERT INTO items VALUES ('lamp', 4900), ('chair', 12900) ON CONFLICT DO NOTHING;
  INSERT INTO units VALUES (1, 'lamp'), (2, 'lamp'), (3, 'chair') ON CONFLICT DO NOTHING`

/** Gives a free unit to the order, unless it already has one. */
const RESERVE = `
  UPDATE units SET order_id = $1
  WHERE id = (SELECT id FROM units WHERE item = $2 AND order_id IS NULL LIMIT 1 FOR UPDATE SKIP LOCKED)
    AND NOT EXISTS (SELECT FROM units WHERE order_id = $1)`

const PRICE = 'SELECT cents FROM units JOIN items ON name = item WHERE order_id = $1'

export default defineService({
  name: 'stock',
  version: '1.0.0',
  description: 'Reserves and ships items',
  initialize: (service) => openDatabase(service, TABLES),
  methods: {
    reserve: method({
      description: 'Reserves an item for an order, and returns its price',
      callers: ['orders'],
      idempotent: true,
      params: z.strictObject({ order: z.string(), item: z.string() }),
      result: z.object({ cents: z.int() }),
      async handler({ order, item }) {
        await db.query(RESERVE, [order, item])

        const [reserved] = (await db.query<{ cents: number }>(PRICE, [order])).rows
        if (!reserved) throw new ServiceError('SOLD_OUT', `No ${item} is available`, { item })
        return reserved
      },
    }),
    ship: method({
      description: 'Ships the item of an order',
      callers: ['orders'],
      idempotent: true,
      params: z.strictObject({ order: z.string() }),
      async handler({ order }) {
        await db.query('UPDATE units SET is_shipped = true WHERE order_id = $1', [order])
      },
    }),
    shipped: method({
      description: 'Lists the orders that have been shipped',
      public: true,
      result: z.array(z.object({ order: z.string(), item: z.string() })),
      async handler() {
        const { rows } = await db.query('SELECT order_id AS order, item FROM units WHERE is_shipped ORDER BY 1')
        return rows
      },
    }),
  },
})
