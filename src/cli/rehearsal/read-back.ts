/* Finds out whether what a test has written is still there, by repeating its reads before and after every instance is replaced. */
import type { SiteRequest, SiteResponse } from './site-client.ts'
import { requestText, type TestTraffic } from './test-traffic.ts'
import type { WordCounts } from './words.ts'

/** A slower request is taken for a long poll, which is not a page. */
const STABLE_RESPONSE_MS_MAX = 8_000
/** A new instance may still be connecting or filling an index. */
const ATTEMPTS_MAX = 3
const RETRY_MS = 1_000
const TOO_MANY_REQUESTS = 429
const SIGNED_OUT: ReadonlySet<number> = new Set([302, 303, 307, 401, 403])

export interface ReadBackNeeds {
  traffic: TestTraffic
  /** Resolves to undefined if there is no response. */
  send(request: SiteRequest, timeoutMs?: number): Promise<SiteResponse | undefined>
  pause(ms: number): Promise<void>
}

/** A request that succeeds reliably, and the test's words that it shows every time. */
export interface StablePage {
  request: SiteRequest
  status: number
  words: WordCounts
}

type PagePair = Record<'before' | 'after', StablePage>

/** It quotes no word, because that may be part of a password. */
export interface ReadBackResult {
  /** A sentence for each page that has lost something. */
  lost: string[]
  /** Set if all those pages now redirect or deny, as after a lost session. */
  isSignedOut?: true
  /** The pages that still show what the test wrote. */
  proofs: string[]
  /** The writes that no page has shown, so that their loss would not be noticed. */
  unchecked: string[]
}

/** Reads everything twice, because a page may show a message only once, and a later request may sign the visitor out. */
export async function stablePages(needs: ReadBackNeeds): Promise<StablePage[]> {
  const once: StablePage[] = []
  for (const request of needs.traffic.reads) {
    const page = await readPage(needs, request, STABLE_RESPONSE_MS_MAX)
    if (isSuccess(page)) once.push(page)
  }

  const twice: StablePage[] = []
  for (const first of once) {
    const page = await readPage(needs, first.request, STABLE_RESPONSE_MS_MAX)
    if (isSuccess(page)) twice.push({ ...page, words: commonWords(first.words, page.words) })
  }
  return twice
}

export async function comparePages(needs: ReadBackNeeds, pages: readonly StablePage[]): Promise<ReadBackResult> {
  const losses = new Map<StablePage, string>()
  /** The latest status of each page. */
  const compared = new Map<StablePage, number>()
  let pending = pages
  for (let attempt = 0; attempt < ATTEMPTS_MAX && pending.length > 0; attempt++) {
    if (attempt > 0) await needs.pause(RETRY_MS)

    for (const before of pending) {
      const after = await readPage(needs, before.request)
      // The repeated requests may have used up the app's own rate limit, which says nothing of its data.
      if (after.status === TOO_MANY_REQUESTS) continue

      compared.set(before, after.status)
      const loss = lossOf(before, after)
      if (loss === undefined) losses.delete(before)
      else losses.set(before, loss)
    }
    pending = [...losses.keys()]
  }

  const isSignedOut = losses.size > 0 && losses.keys().every((page) => SIGNED_OUT.has(compared.get(page) ?? 0))
  const showing = [...compared.keys()].filter(({ words }) => words.size > 0)
  return {
    lost: [...new Set(losses.values())],
    ...(isSignedOut && { isSignedOut }),
    proofs: showing.filter((page) => !losses.has(page)).map(({ request }) => requestText(request)),
    unchecked: needs.traffic.writesWithout(showing.flatMap(({ words }) => [...words.keys()])),
  }
}

/**
 * Reads pages again after the code has changed. Other code may move a page or a text, so only a server error counts, and a word of the
 * test that no page shows although all its pages are still there.
 */
export async function compareAcrossVersions(needs: ReadBackNeeds, pages: readonly StablePage[]): Promise<string[]> {
  let losses: string[] = []
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    if (attempt > 0) await needs.pause(RETRY_MS)

    const pairs: PagePair[] = []
    for (const before of pages) pairs.push({ before, after: await readPage(needs, before.request) })
    losses = [...new Set([...brokenPages(pairs), ...vanishedWrites(needs.traffic, pairs)])]
    if (losses.length === 0) break
  }
  return losses
}

function brokenPages(pairs: readonly PagePair[]): string[] {
  const broken = pairs.filter(({ after }) => after.status === 0 || after.status >= 500)
  return broken.flatMap(({ before, after }) => lossOf(before, after) ?? [])
}

function vanishedWrites(traffic: TestTraffic, pairs: readonly PagePair[]): string[] {
  const mayRemain = new Set(pairs.flatMap(({ before, after }) => [...(isSuccess(after) ? after : before).words.keys()]))
  return pairs.flatMap(({ before }) => {
    const vanished = [...before.words.keys()].filter((word) => !mayRemain.has(word))
    return vanished.map(
      (word) => `${requestText(before.request)} no longer shows all that ${traffic.writeOf(word)} wrote`,
    )
  })
}

/** @returns the status 0 if there is no response, and the request as a browser would repeat it */
async function readPage(needs: ReadBackNeeds, request: SiteRequest, timeoutMs?: number): Promise<StablePage> {
  const response = await needs.send(request, timeoutMs)
  if (!response) return { request, status: 0, words: new Map() }

  const words = needs.traffic.writtenWordsIn(request, response.body)
  return { request: withCookies(request, response.cookies), status: response.status, words }
}

/** Without the new cookies, a rotated session would end, and a message in a cookie would pass for stored data. */
function withCookies(request: SiteRequest, received: readonly string[]): SiteRequest {
  if (received.length === 0) return request

  const pairs = [...(request.headers.cookie?.split(/;\s*/) ?? []), ...received.map((line) => line.replace(/;.*/s, ''))]
  const latest = new Map(pairs.map((pair) => [pair.replace(/=.*/s, ''), pair]))
  return { ...request, headers: { ...request.headers, cookie: [...latest.values()].join('; ') } }
}

function lossOf(before: StablePage, after: StablePage): string | undefined {
  const page = requestText(before.request)
  if (!isSuccess(after))
    return `${page} responded with ${before.status} before, and with ${after.status || 'nothing'} afterwards`

  // Words are counted, because the page's own text may have them too.
  const isComplete = [...before.words].every(([word, count]) => (after.words.get(word) ?? 0) >= count)
  return isComplete ? undefined : `${page} no longer shows what the test wrote`
}

function commonWords(first: WordCounts, second: WordCounts): WordCounts {
  const common = [...first].map(([word, count]) => [word, Math.min(count, second.get(word) ?? 0)] as const)
  return new Map(common.filter(([, count]) => count > 0))
}

function isSuccess({ status }: StablePage): boolean {
  return status >= 200 && status < 300
}
