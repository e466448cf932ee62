import { request } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { stringify } from 'yaml'
import { writeFolder } from '../../unit/bundles/archive/support.ts'

export const CARD_KEY = 'correct-horse-battery'

const FRONT = `import { defineService } from 'p2p-core/service'
export default defineService({
  name: 'front',
  version: '1.0.0',
  methods: {},
  async fetch(request, { service }) {
    const item = new URL(request.url).searchParams.get('item')
    if (item) await service.proxy.orders.place({ item })
    return new Response('ok')
  },
})
`

const ORDERS = `import { defineService, method } from 'p2p-core/service'
export default defineService({
  name: 'orders',
  version: '1.0.0',
  methods: {
    place: method({ description: 'For tests',
      public: true,
      async handler({ item }, { service }) {
        service.logger.info('Placing an order')
        await service.proxy.stock.later.ship({ item })
        await service.events.publish('orders.placed', { item })
        await Promise.all([service.proxy.stock.reserve({ item: 'box' }), service.proxy.stock.reserve({ item })])
      },
    }),
  },
})
`

export const STOCK = `import { defineService, method, ServiceError } from 'p2p-core/service'
export default defineService({
  name: 'stock',
  version: '1.0.0',
  initialize(service) {
    service.events.subscribe('orders.placed', ({ item }) => {
      if (item === 'unheard') throw new RangeError('No listener')
      service.logger.info('Heard of an order')
    })
  },
  methods: {
    ship: method({ description: 'For tests', public: true, handler: () => {} }),
    reserve: method({ description: 'For tests',
      public: true,
      async handler({ item }, { service }) {
        service.logger.info('Reserving ' + item)
        if (item === 'bug') throw new TypeError('GET https://bank.example/pay?card=4242 refused ' + service.secrets.KEY)
        if (item === 'chair') throw new ServiceError('SOLD_OUT', 'No chair is available')
        if (item === 'slow') await new Promise((resolve) => setTimeout(resolve, 1100))
      },
    }),
  },
})
`

const PROGRAM = `require('http').createServer(function respond(request, response) {
  try {
    if (request.url === '/crash') throw new SyntaxError('Unexpected basket')
  } catch (error) {
    console.error(error)
    response.statusCode = 500
  }
  response.end(request.headers.traceparent)
}).listen(process.env.PORT)`

/** Writes a project in which `front` calls `orders`, which calls `stock`, queues a task and publishes an event. `pages` is a program. */
export async function writeTracedApp(directory: string, name: string, nodes: Record<'near' | 'far', string>) {
  const on = (node: string) => ({ label: { node }, 'healthy-for': '0s' })
  const services = {
    front: { path: 'front', hosts: [`${name}.localhost`], ...on(nodes.near) },
    orders: { path: 'orders', ...on(nodes.near) },
    stock: { path: 'stock', secrets: { KEY: 'card-key' }, ...on(nodes.far) },
    pages: { path: 'pages', command: 'node server.js', hosts: [`pages.${name}.localhost`], ...on(nodes.far) },
  }
  await writeFolder(join(directory, name), {
    'p2p.yaml': stringify({ name, services }),
    'front/main.ts': FRONT,
    'orders/main.ts': ORDERS,
    'stock/main.ts': STOCK,
    'pages/server.js': PROGRAM,
  })
}

export function visit(port: number, host: string, path: string, headers: Record<string, string> = {}) {
  return new Promise<{ status: number | undefined; body: string }>((resolve, reject) => {
    request({ host: '127.0.0.1', port, path, headers: { host, ...headers } }, (response) => {
      text(response).then((body) => resolve({ status: response.statusCode, body }), reject)
    })
      .on('error', reject)
      .end()
  })
}

/** Returns `FILE:LINE` of the line of a source that has this text. */
export function locationIn(source: string, file: string, words: string): string {
  return `${file}:${source.split('\n').findIndex((line) => line.includes(words)) + 1}`
}
