import { errorLines } from '../../../base/services/error-lines.ts'
import { isWorking, type Page, type PageResult } from '../../../base/services/pages.ts'
import { cutText } from '../../../base/text/cut-text.ts'
import type { PageResponse } from './request-page.ts'

const QUOTE_CHARACTERS_MAX = 200
const LOCAL_NAME = /^(localhost|127\.[\d.]+|0\.0\.0\.0|\[::1?\])$/
const GENERIC_BODY = /^\W*(\d{3}\W*)?(error|(internal )?server error|bad (request|gateway)|not found)?\W*(\d{3}\W*)?$/i
const MENTIONS_HOST = /(\b|_|allowed)host(s|name)?\b|\bdomain\b/i
/** How Rails and Vite reject a hostname. Their status is 403, which is otherwise a login's. */
const BLOCKED_HOST = /\bBlocked (hosts?: |request\. This host)/
/** By the titles of Django's own error pages. With its default settings, it only emails its errors. */
const SILENT_ERRORS: ReadonlyMap<string, string> = new Map([
  ['Bad Request (400)', 'Django sends this page if ALLOWED_HOSTS lacks the host'],
  ['Server Error (500)', 'To make Django log it, add "import logging; logging.basicConfig()" to its settings'],
])
const NO_USER = 'The check sends no X-P2P-User. If the page needs that header, list another under "check"'

export interface PageEvidence {
  /** What the instance wrote during the requests. */
  lines: readonly string[]
  mask: (text: string) => string
  /** The status in the previous version, if that was asked. */
  before?: number | undefined
}

/** Judges a response, and words it with the app's own error. */
export function pageResult(page: Page, response: PageResponse, { lines, mask, before }: PageEvidence): PageResult {
  const { url, host, isListed } = page
  const { status, location, contentType = '' } = response
  const quote = (text: string): string => cutText(text.replace(/[\s\p{Cc}]+/gu, ' ').trim(), QUOTE_CHARACTERS_MAX)
  const result = (verdict: PageResult['verdict'], text: string): PageResult => ({ url, host, status, verdict, text })
  // Masking comes before cutting, which could leave half of a secret.
  const body = quote(summaryOf(mask(response.body ?? ''), contentType))
  const logged = errorLines(lines.map(mask)).slice(0, 2).join(' | ').replace(/\.$/, '')
  const outcome =
    status === undefined ? `does not respond (${quote(mask(response.error ?? ''))})` : `responds with ${status}`
  const withBody = GENERIC_BODY.test(body) ? outcome : `${outcome} ("${body}")`
  const explained = logged === '' ? withBody : `${outcome}, and the app logged: ${logged}`
  const rejectsHost = MENTIONS_HOST.test(`${body} ${logged}`)
  if (!isWorking(status)) {
    // An API may answer a bare GET with 400, and the name for a wildcard is a guess.
    const mayBeNormal =
      host.startsWith('*') || (status === 400 && !isListed && !rejectsHost && !/html/.test(contentType))
    const silence = [`${explained}, and the app logged no error`, SILENT_ERRORS.get(body) ?? []].flat().join('. ')
    const text = logged === '' && status !== undefined ? silence : explained
    return result(
      mayBeNormal && before === undefined ? 'warning' : 'fails',
      page.hasLogin && status ? `${text}. ${NO_USER}` : text,
    )
  }
  if (status >= 400) {
    const isBlocked = [body, ...lines].some((line) => BLOCKED_HOST.test(line) && line.includes(page.hostname))
    if (status === 403 && isBlocked && !host.startsWith('*')) return result('fails', explained)
    if (before !== undefined && before < 400)
      return result('warning', `${explained}; the previous version sent ${before}`)
    if (status === 403 && rejectsHost) return result('warning', explained)
    return result(isListed && status === 404 ? 'warning' : 'works', outcome)
  }
  const own = URL.parse(`https://${url}`)
  const target = status >= 300 && location !== undefined ? URL.parse(mask(location), own?.href) : null
  if (!target) return result('works', outcome)
  if (target.href === own?.href) return result('warning', `${outcome}, a redirect to itself`)
  // The query may be confidential.
  const text = `${outcome}, a redirect to ${quote((target.host === own?.host ? '' : target.origin) + target.pathname)}`
  const isLocal = LOCAL_NAME.test(target.hostname) && target.hostname !== page.hostname
  if (target.host === own?.host && !isListed)
    return result('works', `${text}. To check that too, list it under "check"`)
  return isLocal ? result('warning', `${text}, which visitors cannot reach`) : result('works', text)
}

/** Returns the title of an HTML page, or a body that is text. */
function summaryOf(body: string, contentType: string): string {
  if (/^\s*</.test(body)) return /<title>([^<]{0,1000})</i.exec(body)?.[1] ?? ''
  return /^$|^text\/|json/.test(contentType) && !body.includes('\uFFFD') ? body.slice(0, 1_000) : ''
}
