import { isNamedByContent } from '../../base/services/hashed-name.ts'
import type { ReadableFile } from './credential-content.ts'

/* This module must not depend on Node.js, because the dashboard also uses it in the browser to pack directories. */

/** A file that is meant to run on a server, and must not be offered for download. */
export interface ServerCode {
  path: string
  language: string
}

interface Rule {
  language: string
  name: RegExp
  /** Patterns that must all match the file's content. */
  content: readonly RegExp[]
}

const SCRIPT = /\.[cm]?[jt]s$/
const NODE_SERVERS = 'express|fastify|koa|hono|restify|polka|socket\\.io|ws|@hapi/hapi|@nestjs/core|(node:)?http[s2]?'
const PYTHON_SERVERS =
  'flask|django|fastapi|starlette|quart|litestar|bottle|falcon|sanic|tornado|cherrypy|pyramid|streamlit|gradio|dash|wsgiref|cgi'

const RULES: readonly Rule[] = [
  { language: 'PHP', name: /\.(php\d?|phtml|inc)(\.\w+|~)?$/i, content: [/<\?(?!xml)/] },
  {
    language: 'Node.js',
    name: /^((server|backend)\/(index|app|main)|((src|server|backend)\/)?server)\.[cm]?[jt]s$/,
    content: [],
  },
  {
    language: 'Node.js',
    name: /\.[cm]?[jt]s$|(^|\/)bin\/www$/,
    content: [
      new RegExp(`(require\\(|from )['"](${NODE_SERVERS})['"]`),
      /\b(listen|create(Secure)?Server|express|fastify|Router|Koa|Hono|Server|WebSocketServer)\(|['"]express['"]\)\(/i,
    ],
  },
  { language: 'JavaScript', name: SCRIPT, content: [/\b(Bun|Deno)\.serve\(/] },
  {
    language: 'JavaScript',
    name: /^(netlify\/)?(api|functions)\/.*\.[cm]?[jt]s$/,
    content: [/\(req(uest)?\b[^()]{0,60}, ?res(ponse)?\b|exports\.handler\b|\bonRequest|\bprocess\.env\./],
  },
  { language: 'Python', name: /^(app|wsgi|asgi|manage)\.py$/, content: [] },
  {
    language: 'Python',
    name: /\.py$/,
    content: [
      new RegExp(
        `^[ \\t\\ufffd]*(from|import) (${PYTHON_SERVERS})\\b|\\bweb\\.Application\\(|def do_(GET|POST)\\(|\\bstart_response\\(`,
        'm',
      ),
    ],
  },
  { language: 'Ruby', name: /(^|\/)config\.ru$/, content: [] },
  { language: 'Ruby', name: /\.rb$/, content: [/require ['"](sinatra|rails|rack|roda|hanami|webrick)\b/i] },
  {
    language: 'Go',
    name: /\.go$/,
    content: [/"net\/http"|\bListenAndServe|\bHandleFunc\(|gin-gonic\/gin|labstack\/echo|gofiber\/fiber/],
  },
  { language: 'Rust', name: /\.rs$/, content: [/\b(actix_web|axum|rocket|warp|TcpListener)::/] },
  {
    language: 'Java',
    name: /\.(java|kt)$/,
    content: [/org\.springframework|\.servlet\.|\.httpserver\.|io\.(ktor\.server|javalin|quarkus)/],
  },
  { language: 'Java', name: /\.(jsp|war)$|(^|\/)WEB-INF\//, content: [] },
  {
    language: 'ASP.NET',
    name: /\.(aspx?|cshtml|cs)$/i,
    content: [/<%|^@(page|model)\b|WebApplication\.|Microsoft\.AspNetCore/m],
  },
  { language: 'CGI', name: /\.cgi$|(^|\/)cgi-bin\//, content: [/^#!/] },
]

/**
 * Matches files to skip: files that are never served, Sphinx documentation downloads, and build tool configs (which may start a development
 * server).
 */
const IRRELEVANT =
  /(^|\/)(\.|(node_modules|bower_components|_downloads|_sources)\/|(gulp|grunt)file\.)|\.(min|config)\.[cm]?[jt]s$/i
/** Maximum size of a file whose content is checked. Larger files are classified by name only, because scanning them would block the event loop. */
const SOURCE_BYTES_MAX = 256 * 1_024
/**
 * A script with a line this long is assumed to be minified for browsers. Its content is ignored, because bundled libraries and code samples
 * often mention servers.
 */
const MINIFIED_LINE_LENGTH = 5_000

/**
 * Finds server code in a directory that looks like a static site.
 * @param page content of `index.html`; scripts that the page loads or links to are considered public
 */
export async function findServerCode(files: Iterable<ReadableFile>, page: string): Promise<ServerCode[]> {
  const linked = new Set(
    Array.from(page.matchAll(/\b(?:src|href)=["']?(?:\.?\/)?([^"'\s>?#]+\.(?:m?js|py))\b/gi), ([, path]) => path),
  )
  const found: ServerCode[] = []
  for (const file of files) {
    const { path, sizeBytes } = file
    const rules = RULES.filter(({ name }) => name.test(path))
    const isScript = SCRIPT.test(path)
    if (rules.length === 0 || IRRELEVANT.test(path) || linked.has(path) || (isScript && isNamedByContent(path)))
      continue
    // Remove zero bytes so that the patterns also match source code that was saved as UTF-16.
    const text = sizeBytes > SOURCE_BYTES_MAX ? undefined : (await file.text()).replaceAll('\0', '')
    const isMinified = isScript && text?.split('\n').some((line) => line.length > MINIFIED_LINE_LENGTH)
    const rule = rules.find(({ language, content }) =>
      text === undefined || isMinified
        ? content.length === 0 || language === 'PHP'
        : content.every((pattern) => pattern.test(text)),
    )
    if (rule) found.push({ path, language: rule.language })
  }
  return found
}

const FILES_SHOWN_MAX = 3

/** Formats the first few files for use in a message, such as "server.js (Node.js), api/mail.php (PHP) and 2 more". */
export function serverCodeText(code: readonly ServerCode[]): string {
  const shown = code.slice(0, FILES_SHOWN_MAX).map(({ path, language }) => `${path} (${language})`)
  return `${shown.join(', ')}${code.length > shown.length ? ` and ${code.length - shown.length} more` : ''}`
}

/** Advice for a directory that contains both an index page and server code. */
export const SITE_OR_PROGRAM =
  'To run it, set "exec" in manifest.json. To serve static files only, deploy a folder with just the public files. Alternatively, add {"web":{"files":"."}} to manifest.json, which leaves out the server code that a deploy recognises'
