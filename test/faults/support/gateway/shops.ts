import type { ServiceFiles } from '../live-cluster.ts'

/** Delays each response, so that every update overlaps with requests in flight. */
const WORK_MS = 20
/** Size of the response at `/large`. */
const LARGE_BYTES = 1_000_000

/** A program that listens on its own port and echoes each request. */
function shop(version: string): ServiceFiles {
  return {
    'manifest.json': {
      name: 'shop',
      version,
      exec: { command: process.execPath, args: ['server.mjs'] },
      ports: { http: 0 },
      permissions: { net: true },
      web: { port: 'http' },
    },
    'server.mjs': `
      import { createServer } from 'node:http'
      import { text } from 'node:stream/consumers'
      import { setTimeout as pause } from 'node:timers/promises'
      const server = createServer(async (request, response) => {
        const body = await text(request)
        await pause(${WORK_MS})
        response.end(request.method + ' ' + request.url + ' ' + body)
      }).listen(process.env.PORT, process.env.HOST)
      process.on('SIGTERM', () => server.close())`,
  }
}

/** The same behaviour as an SDK service, without a port. */
function desk(version: string): ServiceFiles {
  return {
    'manifest.json': { name: 'desk', version },
    'main.js': `
      import { setTimeout as pause } from 'node:timers/promises'
      import { defineService } from 'p2p-core/service'
      export default defineService({
        name: 'desk', version: '${version}', description: 'Echoes each request', methods: {},
        async fetch(request) {
          if (request.url.endsWith('/large')) return new Response(new Uint8Array(${LARGE_BYTES}))
          const body = await request.text()
          await pause(${WORK_MS})
          return new Response(request.method + ' ' + new URL(request.url).pathname + ' ' + body)
        },
      })`,
  }
}

/** The two kinds of service that handle HTTP requests themselves. */
export const SHOPS = { shop, desk } as const
