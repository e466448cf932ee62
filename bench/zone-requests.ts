import './support/prepare.ts'
import { RATE_LIMIT } from '../test/e2e/support/zones/cloudflare-mock.ts'
import { countRequests } from '../test/e2e/support/zones/zone-world.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { report } from './support/server-report.ts'

/*
 * Counts the requests that 200 hosts on three gateways cause at a mock of Cloudflare's API, in virtual time.
 *   node --conditions=source bench/zone-requests.ts
 */

await withCleanup(async (cleanup) => {
  for (const { what, requests } of await countRequests(cleanup))
    report(`Requests in five minutes: ${what}`, requests, RATE_LIMIT.requests)
})
