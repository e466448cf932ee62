/* Finds out whether what a test has written is still there, by repeating its reads before and after every instance is replaced. */
import type { SiteRequest, SiteResponse } from './site-client.ts'
import { requestText, type TestTraffic } from './test-traffic.ts'

/** Resolves to undefined if there is no response. */
type Send = (request: SiteRequest) => Promise<SiteResponse | undefined>

/** A request that succeeds reliably, and the test's words that it shows every time. */
export interface StablePage {
  request: SiteRequest
  status: number
  words: Set<string>
}

/** Reads everything twice, because a page may show a message only once, and a later request may sign the visitor out. */
export async function stablePages(traffic: TestTraffic, send: Send): Promise<StablePage[]> {
  const first = await readPages(traffic, traffic.reads, send)
  const second = await readPages(traffic, [...first.keys()], send)
  return [...second.values()].map((page) => ({
    ...page,
    words: page.words.intersection(first.get(page.request)?.words ?? new Set()),
  }))
}

/** Describes each page that has lost something. It quotes no word, because that may be part of a password. */
export async function lostPages(traffic: TestTraffic, pages: readonly StablePage[], send: Send): Promise<string[]> {
  const lost = new Set<string>()
  for (const { request, status, words } of pages) {
    const response = await send(request)
    const page = requestText(request)
    if (!isSuccess(response))
      lost.add(`${page} responded with ${status} before, and with ${response?.status ?? 'nothing'} afterwards`)
    else if (!words.isSubsetOf(traffic.writtenWordsIn(request, response.body)))
      lost.add(`${page} no longer shows what the test wrote`)
  }
  return [...lost]
}

async function readPages(
  traffic: TestTraffic,
  requests: readonly SiteRequest[],
  send: Send,
): Promise<Map<SiteRequest, StablePage>> {
  const pages = new Map<SiteRequest, StablePage>()
  for (const request of requests) {
    const response = await send(request)
    if (isSuccess(response))
      pages.set(request, { request, status: response.status, words: traffic.writtenWordsIn(request, response.body) })
  }
  return pages
}

function isSuccess(response: SiteResponse | undefined): response is SiteResponse & { isSuccess?: true } {
  return response !== undefined && response.status < 300
}
