import { once } from 'node:events'
import { createServer, type OutgoingHttpHeaders, type RequestListener } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import type { TestContext } from 'node:test'
import { isWorking, type Page, type SiteRoute } from '../../src/base/services/pages.ts'
import { systemClock as clock } from '../../src/platform/index.ts'
import { type PageResponse, requestPage } from '../../src/runtime/host/pages/request-page.ts'
import { type Visit, type VisitNeeds, visitPage } from '../../src/runtime/host/pages/visit-page.ts'

export const HOME: Page = {
  url: 'shop.example/',
  host: 'shop.example',
  hostname: 'shop.example',
  path: '/',
  isListed: false,
}

export type Answer = [status: number, headers?: OutgoingHttpHeaders, body?: string | Buffer]
/** By path. Any other path is a 404. */
export type Answers = Record<string, Answer | RequestListener>

/** Returns a visit that consists of one response. */
export function visitOf(response: PageResponse): Visit {
  const { status } = response
  return {
    response,
    status,
    fault: isWorking(status) ? undefined : 'error',
    brokenAssets: [],
    isRateLimited: status === 429,
  }
}

/** Starts one server that answers for all services. It keeps the answers of the last visit, whose requests are in `asked`. */
export async function startSite(t: TestContext) {
  let current: Answers = {}
  const server = createServer((request, response) => {
    const answer = current[request.url?.replace(/\?.*/, '') ?? ''] ?? [404]
    if (typeof answer === 'function') answer(request, response)
    else response.writeHead(answer[0], answer[1]).end(answer[2])
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())

  const { port } = server.address() as AddressInfo
  const instance = {
    openWeb: async () => connect(port, '127.0.0.1'),
    webPortOf: () => port,
    servedPaths: () => [],
    openFiles: () => Promise.reject(new Error('no volume')),
  }
  const asked: string[] = []
  const request: VisitNeeds['request'] = (service, sent) => {
    asked.push(`${service} ${sent.path}`)
    return requestPage(clock, instance, sent, new AbortController().signal)
  }
  const visit = (answers: Answers, others: SiteRoute[] = []): Promise<Visit> => {
    current = answers
    asked.length = 0
    const routes = [{ host: HOME.host, service: 'web' }, ...others]
    return visitPage({ clock, request }, HOME, { service: 'web', routes, timeoutMs: 60_000, concurrency: 6 })
  }
  return { port, asked, visit }
}
