import type { ServiceFiles } from '../../test/faults/support/live-cluster.ts'

/** A service that responds immediately. */
export const ECHO: ServiceFiles = {
  'manifest.json': { name: 'echo', version: '1.0.0' },
  'main.js': `
    import { defineService, method, z } from 'p2p-core/service'
    export default defineService({
      name: 'echo', version: '1.0.0', description: 'Echoes its input',
      methods: { say: method({ description: 'The same', public: true, params: z.object({ n: z.int() }), handler: ({ n }) => n }) },
    })`,
}

/** A service that calls echo at a steady rate and returns the latencies. */
export const CALLER: ServiceFiles = {
  'manifest.json': { name: 'caller', version: '1.0.0' },
  'main.js': `
    import { setTimeout as pause } from 'node:timers/promises'
    import { defineService, method, z } from 'p2p-core/service'
    export default defineService({
      name: 'caller', version: '1.0.0', description: 'Calls echo',
      methods: { measure: method({
        description: 'Milliseconds of each call', public: true, timeoutMs: 120_000, params: z.object({ seconds: z.number() }),
        async handler({ seconds }, { service }) {
          const took = []
          for (const endMs = performance.now() + seconds * 1000; performance.now() < endMs; await pause(5)) {
            const beginMs = performance.now()
            await service.proxy.echo.say({ n: took.length })
            took.push(performance.now() - beginMs)
          }
          return took
        },
      }) },
    })`,
}
