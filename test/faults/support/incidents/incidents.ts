import assert from 'node:assert/strict'
import { eventually } from '../../../e2e/support/node-process.ts'
import { CREATE_INDEX, type Shop, type ShopOptions } from './shop.ts'

export const UNKNOWN = /The cause is unknown/
/** Only a public address is to be denied, so its requests come through a trusted proxy. */
export const CRAWLER = { address: '198.51.100.9', proxy: '127.0.2.9', connections: 60 }

/** What `p2p why` has printed under "What to do". */
export interface Remedy {
  text: string
  /** Runs the printed command that begins with `p2p VERB`, and fails if there is none. */
  run: (verb: string, ...more: string[]) => Promise<string>
}

export interface Incident {
  /** What the first problem must say. */
  diagnosis: RegExp
  cause(shop: Shop): unknown
  /** Absent if the cluster ends the incident automatically. */
  repair?(remedy: Remedy, shop: Shop): Promise<unknown>
  needs?: Partial<ShopOptions>
  /** Whether it is a state of the app's process, so that a restart for another reason may end it too. */
  isInProcess?: true
  /** Who restarts the app because of it. */
  restartedBy?: 'user' | 'node'
}

/** These keep visitors waiting, so one can be mistaken for another. A pair is caused in this order. */
export const SITE_INCIDENTS: Record<string, Incident> = {
  index: {
    diagnosis: /(costliest query|running one query) .* FROM orders WHERE customer_of/,
    cause: (shop) => shop.sql('DROP INDEX by_customer'),
    async repair({ run }) {
      await untilPrinted(run, 'db status', /FULL SCANS\s+orders/)
      await run('db shell', '--', '-c', CREATE_INDEX)
    },
  },
  pool: {
    diagnosis: UNKNOWN,
    async cause({ request, instances }) {
      const leak = () => Promise.all(Array.from({ length: 4 }, () => request('/forget-release')))
      await eventually(leak, (ids) => new Set(ids).size === instances)
    },
    repair: ({ run }) => run('restart'),
    isInProcess: true,
    restartedBy: 'user',
  },
  provider: {
    diagnosis: UNKNOWN,
    cause: ({ provider }) => (provider.paymentMs = 12_000),
    // No command can repair a third party, but the printed one must lead to it.
    async repair({ run }, { provider }) {
      await untilPrinted(run, 'logs', /Still waiting for the payment provider/)
      provider.paymentMs = 0
    },
  },
  lock: {
    diagnosis: /orders.* session \S+ of \S+-web, idle in transaction/,
    cause: (shop) => shop.request('/forget-commit'),
    repair: ({ run }) => run('db kill'),
    isInProcess: true,
  },
  connections: {
    diagnosis: /connections are in use, .*-web holds \d+/,
    cause: (shop) => shop.request('/take-connections'),
    repair: ({ run }) => run('restart'),
    isInProcess: true,
    restartedBy: 'user',
  },
  hang: {
    diagnosis: /hung: .* blocked event loop/,
    cause: (shop) => shop.request('/block'),
    isInProcess: true,
    restartedBy: 'node',
  },
  crawler: {
    diagnosis: new RegExp(`One client, ${CRAWLER.address},`),
    cause(shop) {
      const headers = { 'x-forwarded-for': CRAWLER.address }
      for (let count = 0; count < CRAWLER.connections; count++)
        void shop.keepRequesting({ path: '/search', localAddress: CRAWLER.proxy, headers })

      // Without any further request, a route that has failed stays a problem for five minutes.
      void shop.keepRequesting({ path: '/search' }, 3_000)
    },
    repair: ({ run }) => run('hosts set'),
  },
}

export const INCIDENTS: Record<string, Incident> = {
  ...SITE_INCIDENTS,
  memory: {
    diagnosis: /memory/,
    needs: { hasDatabase: false, memoryMb: 200 },
    cause: (shop) => void shop.keepRequesting({ path: '/fill-cache' }, 2_000),
    async repair({ text }, shop) {
      assert.match(text, /Raise limits\.memoryMb .* and redeploy/)
      await shop.deploy({ memoryMb: 600 })
    },
    restartedBy: 'node',
  },
  'failed-job': {
    diagnosis: /-report failed in its last run/,
    needs: { hasDatabase: false, hasJob: true },
    cause: ({ provider }) => (provider.reports = 'refused'),
    async repair({ run }, { provider }) {
      await untilPrinted(run, 'logs', /The provider refused the report/)
      provider.reports = 'accepted'
    },
  },
  'stuck-job': {
    diagnosis: /-report has been running for .* skipped/,
    needs: { hasDatabase: false, hasJob: true },
    cause: ({ provider }) => (provider.reports = 'ignored'),
    async repair({ run }, { provider }) {
      // The current run still gets no response.
      provider.reports = 'accepted'
      await run('stop')
      await run('start')
    },
  },
}

function untilPrinted(run: Remedy['run'], verb: string, expected: RegExp): Promise<string> {
  return eventually(
    () => run(verb),
    (output) => expected.test(output),
  )
}
