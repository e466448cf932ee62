/* Two projects as the manual of 3.20 describes them. `shop` has a database without copies, a volume, `tasks: db` and staging. `books` has no data. */
import { shopFiles } from '../plain-shop/files.ts'

/** The name under which each server reaches the ledger. */
export const LEDGER_HOST = 'ledger.test'

/** Queues tasks and publishes events for its visitors, and reports to the ledger each one that it runs. */
function serviceSource(key: string, topics: { publishes: string; hears: string }, ledgerPort: number): string {
  return `import { get } from 'node:http'
import { defineService, method } from 'p2p-core/service'

const report = (what, number, service) => new Promise((resolve, reject) => {
  const path = '/' + [what, number, service.name].join('/')
  get({ host: '${LEDGER_HOST}', port: ${ledgerPort}, path, agent: false }, (response) => resolve(void response.resume())).on('error', reject)
})
const work = ({ number }, { service }) => report('ran', number, service)

export default defineService({
  name: '${key}',
  version: '1.0.0',
  description: 'Works on numbers',
  methods: {
    work: method({ description: 'Runs a task', handler: work }),
    hear: method({ description: 'Handles an event', on: '${topics.hears}', handler: work }),
    slow: method({
      description: 'Runs until the ledger responds, while the next tasks wait',
      concurrency: 1,
      timeoutMs: 3_600_000,
      handler: (params, call) => report('began', params.number, call.service).then(() => work(params, call)),
    }),
    who: method({ description: 'Names the service', public: true, handler: (_, { service }) => service.name }),
  },
  async fetch(request, { service }) {
    const [, action, value] = new URL(request.url).pathname.split('/')
    if (action === 'ask') return new Response(await service.proxy[value].who().catch((error) => error.code))
    if (request.method !== 'POST') return new Response('open')

    const params = { number: Number(value) }
    const { later } = service.proxy.${key}
    if (action === 'event') await service.events.publish('${topics.publishes}', params)
    else if (action === 'slow') await later.slow(params)
    else await later.work(params, { delayMs: { task: 0, soon: 20_000, tomorrow: 86_400_000 }[action] })
    return new Response('confirmed')
  },
})`
}

/** Returns one version of both projects, by path. Only the code differs between versions. */
export function projectFiles(version: number, ledgerPort: number): Record<string, string> {
  const { 'app/package.json': manifest = '', 'app/app.cjs': app = '' } = shopFiles(version)
  const orders = serviceSource('orders', { publishes: 'orders.placed', hears: 'invoices.sent' }, ledgerPort)
  const invoices = serviceSource('invoices', { publishes: 'invoices.sent', hears: 'orders.placed' }, ledgerPort)

  return {
    'shop/p2p.yaml': `name: shop
tasks: db
services:
  db: { database: "postgres:15" }
  web: { path: app, count: 2, hosts: [shop.example], env: { PLACE: rows, DATABASE_URL: "{url:db}" } }
  uploads: { path: app, hosts: [uploads.example], volumes: [uploads], env: { PLACE: volume, DATA: "{volume:uploads}" } }
  orders: { path: orders, hosts: [orders.example], grant: [net] }
environments:
  staging:
    services:
      web: { count: 1, hosts: [staging.shop.example] }
      uploads: null
      orders: { hosts: [staging.orders.example] }
`,
    'shop/app/package.json': manifest,
    'shop/app/app.cjs': app,
    'shop/orders/main.ts': `${orders}\n// Version ${version}\n`,
    'books/p2p.yaml': `name: books
services:
  invoices: { path: invoices, hosts: [books.example], grant: [net] }
`,
    'books/invoices/main.ts': `${invoices}\n// Version ${version}\n`,
  }
}
