import { errorLines } from '../../../base/services/error-lines.ts'
import { isWorse, newlyBroken, type PageState } from '../../../base/services/page-state.ts'
import type { Page, PageResult } from '../../../base/services/pages.ts'
import { cutText } from '../../../base/text/cut-text.ts'
import type { Visit } from './visit-page.ts'

const QUOTE_CHARACTERS_MAX = 200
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
  /** The state in the previous version, if that was asked and works. */
  before?: PageState | undefined
}

type Judgement = Pick<PageResult, 'verdict' | 'text'>

/** The parts of a result's text. Secrets are masked in all of them. */
interface Wording {
  /** Such as `responds with 500`. */
  outcome: string
  /** The outcome with the app's own error. */
  explained: string
  body: string
  logged: string
  mentionsHost: boolean
}

/** Judges a visit, and words it with the app's own error. */
export function pageResult(page: Page, visit: Visit, evidence: PageEvidence): PageResult {
  const { verdict, text } = judge(page, visit, evidence)
  const isBroken = isWorse(visit, evidence.before, page.isListed)
  return { url: page.url, host: page.host, status: visit.status, verdict: isBroken ? 'fails' : verdict, text }
}

function judge(page: Page, visit: Visit, evidence: PageEvidence): Judgement {
  const { fault, status = 0, leavesTo } = visit
  const wording = wordingOf(visit, evidence)
  if (fault === 'error') return judgeError(page, visit, wording)
  if (visit.response.isPaused)
    return { verdict: 'warning', text: `${wording.outcome} and Retry-After, so it counts as paused` }
  if (status >= 400) return judgeRejection(page, status, wording, evidence)
  if (leavesTo === undefined) return judgeContent(visit, wording, evidence)

  const target = quote(evidence.mask(leavesTo))
  // An app that expects X-P2P-User may loop only for the check.
  if (fault === 'loop')
    return { verdict: page.hasLogin ? 'warning' : 'fails', text: `redirects in a loop at ${target}` }

  const text = `${wording.outcome}, a redirect to ${target}`
  if (fault === 'local') return { verdict: 'warning', text: `${text}, which visitors cannot reach` }
  return { verdict: 'works', text }
}

function judgeError(page: Page, { status, response }: Visit, wording: Wording): Judgement {
  const { explained, body, logged, mentionsHost } = wording
  // An API may answer a bare GET with 400, and the name for a wildcard is a guess.
  const mayBeApi = status === 400 && !page.isListed && !mentionsHost && !response.contentType?.includes('html')
  const verdict = mayBeApi || page.host.startsWith('*') ? 'warning' : 'fails'
  if (status === undefined) return { verdict, text: explained }

  const sentences = logged === '' ? [`${explained}, and the app logged no error`, SILENT_ERRORS.get(body)] : [explained]
  if (page.hasLogin) sentences.push(NO_USER)
  return { verdict, text: sentences.filter(Boolean).join('. ') }
}

/** Judges a status from 401 to 499, which a working app may send too. */
function judgeRejection(page: Page, status: number, wording: Wording, { lines, before }: PageEvidence): Judgement {
  const { outcome, explained, body, mentionsHost } = wording
  const isBlocked = [body, ...lines].some((line) => BLOCKED_HOST.test(line) && line.includes(page.hostname))
  if (status === 403 && isBlocked && !page.host.startsWith('*')) return { verdict: 'fails', text: explained }

  if (before?.status !== undefined && before.status < 400 && !before.isInherited)
    return { verdict: 'warning', text: `${explained}; the previous version sent ${before.status}` }
  if (status === 403 && mentionsHost) return { verdict: 'warning', text: explained }
  return { verdict: page.isListed && status === 404 ? 'warning' : 'works', text: outcome }
}

function judgeContent(visit: Visit, { outcome }: Wording, { mask, before }: PageEvidence): Judgement {
  const { fault, brokenAssets, localAsset, hasUncheckedAssets } = visit
  if (fault === 'empty') return { verdict: 'works', text: `${outcome} and an empty body` }

  const broken = newlyBroken(visit, before)[0] ?? brokenAssets[0]
  if (broken) {
    const others = brokenAssets.length > 1 ? ` (${brokenAssets.length} of its scripts and stylesheets fail)` : ''
    return { verdict: 'warning', text: `${outcome}, but ${quote(mask(broken.text))}${others}` }
  }

  if (localAsset !== undefined)
    return { verdict: 'warning', text: `${outcome}, but names ${quote(mask(localAsset))}, which visitors cannot reach` }
  const limit = hasUncheckedAssets ? '; only its first scripts and stylesheets were checked' : ''
  return { verdict: 'works', text: outcome + limit }
}

function wordingOf({ response, redirectedTo }: Visit, { lines, mask }: PageEvidence): Wording {
  const { status, error = '', contentType = '' } = response
  // Masking comes before cutting, which could leave half of a secret.
  const isErrorPage = status !== undefined && status >= 400
  const body = isErrorPage ? quote(summaryOf(mask(response.body ?? ''), contentType)) : ''
  const logged = errorLines(lines.map(mask)).slice(0, 2).join(' | ').replace(/\.$/, '')

  const answer = status === undefined ? `does not respond (${quote(mask(error))})` : `responds with ${status}`
  const outcome = redirectedTo === undefined ? answer : `${answer} after a redirect to ${quote(mask(redirectedTo))}`
  const withBody = GENERIC_BODY.test(body) ? outcome : `${outcome} ("${body}")`
  const explained = logged === '' ? withBody : `${outcome}, and the app logged: ${logged}`
  return { outcome, explained, body, logged, mentionsHost: MENTIONS_HOST.test(`${body} ${logged}`) }
}

function quote(text: string): string {
  return cutText(text.replace(/[\s\p{Cc}]+/gu, ' ').trim(), QUOTE_CHARACTERS_MAX)
}

/** Returns the title of an HTML page, or a body that is text. */
function summaryOf(body: string, contentType: string): string {
  if (/^\s*</.test(body)) return /<title>([^<]{0,1000})</i.exec(body)?.[1] ?? ''
  return /^$|^text\/|json/.test(contentType) && !body.includes('\uFFFD') ? body.slice(0, 1_000) : ''
}
