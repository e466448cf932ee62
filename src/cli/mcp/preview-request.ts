import { isUtf8 } from 'node:buffer'
import { readFile, stat } from 'node:fs/promises'
import type { IncomingHttpHeaders } from 'node:http'
import { basename, resolve } from 'node:path'
import { z } from 'zod'
import { usageError } from '../../base/errors.ts'
import type { CliContext } from '../../client/context.ts'
import { requireWithinRoot } from '../../client/within-root.ts'
import type { CookieJar } from '../../runtime/index.ts'
import type { SiteClient } from '../rehearsal/site-client.ts'

const REDIRECTS_MAX = 10
const REDIRECTS = [301, 302, 303, 307, 308]
const FILE_BYTES_MAX = 10 * 1_024 * 1_024
/** The characters that are shown on each side of a match. */
const CONTEXT_LENGTH = 300
const MATCHES_MAX = 10
const SHOWN_HEADERS = ['location', 'content-type', 'set-cookie', 'www-authenticate', 'allow', 'retry-after']
/** They describe the connection or the body's length, which the client decides. */
const OWN_HEADERS = ['host', 'connection', 'upgrade', 'content-length', 'transfer-encoding', 'accept-encoding']
/** Apps commonly check the type of an upload. */
const FILE_TYPES: Readonly<Record<string, string>> = {
  png: 'image/png',
  jpg: 'image/jpeg',
  jpeg: 'image/jpeg',
  gif: 'image/gif',
  pdf: 'application/pdf',
  csv: 'text/csv',
  txt: 'text/plain',
}

const FIELDS = z.record(z.string(), z.string())

export const PREVIEW_REQUEST = z.strictObject({
  method: z.enum(['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS']).default('GET'),
  url: z.string().min(1).max(8_192).default('/').describe("A path, or a URL at one of the preview's hosts"),
  headers: FIELDS.optional(),
  body: z.string().optional(),
  json: z.union([z.record(z.string(), z.unknown()), z.array(z.unknown())]).optional(),
  form: FIELDS.optional(),
  files: FIELDS.optional().describe("Uploads beside the form's fields: a path for each field"),
  find: z.string().min(1).max(200).optional().describe('Show the body only around this text, such as csrf'),
})

export type PreviewRequest = z.output<typeof PREVIEW_REQUEST>

export interface PreviewSite {
  /** Leads to the preview's own gateway, whatever host a request names. */
  client: Pick<SiteClient, 'send'>
  url: string
  hasHost(url: URL): boolean
  cookies: CookieJar
}

interface Hop {
  method: string
  url: URL
  headers: Record<string, string>
  body: Buffer | undefined
}

type Reply = Awaited<ReturnType<SiteClient['send']>>

/** Sends a request, follows its redirects within the preview, and prints the responses. @returns the exit code */
export async function sendToPreview(cli: CliContext, site: PreviewSite, request: PreviewRequest): Promise<number> {
  let hop = await firstHop(cli, site, request)

  for (let redirects = 0; redirects <= REDIRECTS_MAX; redirects++) {
    const reply = await send(cli, site, hop)
    cli.output.write(`${hop.method} ${hop.url.href}: ${reply.status}\n${headersText(reply.headers)}`)

    const { location } = reply.headers
    const target = REDIRECTS.includes(reply.status) && location !== undefined ? URL.parse(location, hop.url) : null
    if (!target || !isOf(site, target)) {
      if (target) cli.output.write('The redirect leaves the preview, so it was not followed\n')
      cli.output.write(`\n${bodyText(reply.body, request.find)}\n`)
      return 0
    }
    hop = redirected(hop, reply.status, target)
  }

  cli.output.write(`Stopped after ${REDIRECTS_MAX} redirects\n`)
  return 1
}

/** The gateway would also answer for another port, where a browser would find nothing. */
function isOf(site: PreviewSite, url: URL): boolean {
  return url.protocol === 'https:' && url.port === new URL(site.url).port && site.hasHost(url)
}

async function firstHop(cli: CliContext, site: PreviewSite, request: PreviewRequest): Promise<Hop> {
  const { method } = request
  const url = URL.parse(request.url, site.url)
  // The port of a rehearsal changes with each try, so it may be omitted.
  if (url?.port === '') url.port = new URL(site.url).port
  if (!url || !isOf(site, url))
    throw usageError(`${request.url} is not an address of the preview. Use a path, or a URL such as ${site.url}`)

  const given = Object.fromEntries(new Headers(request.headers))
  const refused = OWN_HEADERS.find((name) => name in given)
  if (refused !== undefined) throw usageError(`The header ${refused} cannot be set. Remove it`)

  const content = await contentOf(cli, request)
  const isRead = method === 'GET' || method === 'HEAD'
  if (content && isRead) throw usageError(`A ${method} request has no body. Set "method" to POST`)

  const type = content?.headers.get('content-type')
  const headers = {
    accept: request.json ? 'application/json,*/*' : 'text/html,*/*',
    'user-agent': 'p2p-mcp',
    // Frameworks refuse a write that does not come from their own pages.
    ...(!isRead && { origin: url.origin, referer: url.href }),
    ...(type && { 'content-type': type }),
    ...given,
  }
  return { method, url, headers, body: content && Buffer.from(await content.arrayBuffer()) }
}

/** @returns the encoded body with its type, if there is one */
async function contentOf(cli: CliContext, { body, json, form, files }: PreviewRequest): Promise<Response | undefined> {
  if ([body, json, form ?? files].filter((each) => each !== undefined).length > 1)
    throw usageError('A request has one body. Set only one of "body", "json" and "form"')

  if (body !== undefined) return new Response(body)
  if (json) return Response.json(json)
  if (!files) return form && new Response(new URLSearchParams(form))

  const data = new FormData()
  for (const [name, value] of Object.entries(form ?? {})) data.append(name, value)
  for (const [name, path] of Object.entries(files)) data.append(name, await uploadOf(cli, path))
  return new Response(data)
}

async function uploadOf(cli: CliContext, path: string): Promise<File> {
  requireWithinRoot(cli, path)
  const absolute = resolve(cli.workingDirectory, path)
  const stats = await stat(absolute).catch(() => undefined)
  if (!stats?.isFile() || stats.size > FILE_BYTES_MAX)
    throw usageError(`${path} is not a file of up to 10 MB. Choose another`)

  const type = FILE_TYPES[path.toLowerCase().split('.').at(-1) ?? '']
  return new File([await readFile(absolute)], basename(path), { type })
}

async function send(cli: CliContext, { client, cookies }: PreviewSite, hop: Hop): Promise<Reply> {
  const { method, url, body } = hop
  const cookie = cookies.headerFor(url)
  const length = body && { 'content-length': String(body.length) }
  const headers = { ...(cookie && { cookie }), ...hop.headers, ...length, host: url.host }

  const request = { method, url: url.pathname + url.search, headers, body }
  const reply = await client.send(request, cli.interruption().signal)
  await cookies.store(url, reply.cookies)
  return reply
}

/** Changes a request as a browser does (Fetch, "HTTP-redirect fetch"). */
function redirected(hop: Hop, status: number, url: URL): Hop {
  const headers = { ...hop.headers }
  if (url.host !== hop.url.host) delete headers['authorization']

  const becomesGet = status === 303 ? hop.method !== 'HEAD' : status < 303 && hop.method === 'POST'
  if (!becomesGet) return { ...hop, url, headers }

  delete headers['content-type']
  return { method: 'GET', url, headers, body: undefined }
}

function headersText(headers: IncomingHttpHeaders): string {
  return SHOWN_HEADERS.flatMap((name) => [headers[name] ?? []].flat().map((value) => `  ${name}: ${value}\n`)).join('')
}

function bodyText(body: Buffer, find: string | undefined): string {
  if (body.includes(0) && !isUtf8(body)) return `[${body.length} bytes that are not text]`

  const text = body.toString()
  if (find === undefined) return text

  const matches = text.matchAll(new RegExp(RegExp.escape(find), 'gi')).take(MATCHES_MAX)
  const parts = [...matches].map(({ index }) =>
    text.slice(Math.max(0, index - CONTEXT_LENGTH), index + find.length + CONTEXT_LENGTH),
  )
  return parts.length > 0 ? parts.join('\n[…]\n') : `The first ${body.length} bytes do not contain "${find}"`
}
