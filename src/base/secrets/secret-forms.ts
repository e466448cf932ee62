import { tryParseJson } from '../json/parse-json.ts'
import { percentDecode } from '../text/percent-decode.ts'
import { looksLikeSecret } from '../text/variables.ts'

/** Shorter values, such as `1` or `false`, are not masked, because they also occur in ordinary text. */
export const MASKED_CHARACTERS_MIN = 6
/** This many leading characters identify a value that was truncated. */
export const HEAD_CHARACTERS = 16
/** Line lengths at which `openssl` and `base64` wrap their output. */
const WRAPPED_LINES = [/.{1,64}/g, /.{1,76}/g]
const JSON_DEPTH_MAX = 8
const SHELL_APOSTROPHES = ["'\\''", `'"'"'`]
const MARKUP_QUOTES = [
  ['"', "'"],
  ['&quot;', '&apos;'],
  ['&quot;', '&#x27;'],
  ['&quot;', '&#39;'],
  ['&quot;', '&#039;'],
  ['&#34;', '&#39;'],
] as const

/** The user and password of a URL or of a DSN such as `user:password@tcp(host)`. */
const USER_AND_PASSWORD = /(?:^|:\/\/)([^\s/:@]{0,256}):(?!\/\/)(\S{1,512})@/g
/** A token in place of a URL's user. */
const URL_TOKEN = /:\/\/([^\s/:@]{16,512})@/g
const URL_ORIGIN = /^[a-z][\w+.-]*:\/\/[^\s/]*/i
/** A setting in a connection string, a URL's query or a configuration file. */
const SETTING = /\b([\w.-]{1,64})[ \t]*(?:=|: )[ \t]*(?:"([^"\n]*)"|'([^'\n]*)'|([^\s;&]+))/g
const CREDENTIAL_NAME = /(?:key|secret|token|pass|pwd|auth|sig|signature)$/i
/** Excludes paths and names that consist of words. */
const RANDOM_TOKEN = /^(?!\/)(?=.*\d)(?=.*[A-Za-z\d]{12})[\w+/=-]{16,}$/

/** One way in which a secret, or a part of it, can be written. */
export interface SecretForm {
  text: string
  /** The start of `text` that is enough to recognise it. */
  head: string
}

/** Whether a value is long enough to be masked in output, which is read line by line. */
export function isMaskable(value: string): boolean {
  return linesOf(value).some(isLongEnough)
}

/** Lists the texts that reveal a secret: the value and the credentials inside it, each whole, by line and encoded. */
export function formsOf(value: string): SecretForm[] {
  const parts = new Set(partsOf(value.toWellFormed(), 0).filter(isLongEnough))
  return [...parts].flatMap((part) => {
    // HTML forms encode a space as `+`, which the mask does not decode.
    const plain = [part, ...linesOf(part), part.replaceAll(' ', '+'), ...base64Of(part)]
    // Output in Latin-1 is read as UTF-8, which replaces only the letters beyond ASCII.
    const misread = Buffer.from(part, 'latin1').toString()
    const escaped = [
      ...new Set([JSON.stringify(part).slice(1, -1), encodeURIComponent(part), misread, ...quotedFormsOf(part)]),
    ]
    return [
      // The start of a URL is no secret, and other URLs share it.
      ...plain.map((text) => ({
        text,
        head: text.slice(0, HEAD_CHARACTERS + (URL_ORIGIN.exec(text)?.[0].length ?? 0)),
      })),
      ...escaped.filter((text) => text !== part).map((text) => ({ text, head: text })),
    ].filter(({ text }) => isLongEnough(text))
  })
}

/** Returns the text as shells quote it, for example with `set -x`, and as common libraries escape it for HTML and XML. */
function quotedFormsOf(text: string): string[] {
  const markup = text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;')
  return [
    ...SHELL_APOSTROPHES.map((apostrophe) => text.replaceAll("'", apostrophe)),
    ...MARKUP_QUOTES.map(([double, single]) => markup.replaceAll('"', double).replaceAll("'", single)),
  ]
}

function isLongEnough(text: string): boolean {
  return text.length >= MASKED_CHARACTERS_MIN
}

function linesOf(text: string): string[] {
  return text.split(/[\n\r\0]/).map((line) => line.trim())
}

function partsOf(value: string, depth: number): string[] {
  const text = value.trim()
  return [text, ...credentialsIn(text, depth)]
}

/** Finds the credentials inside a URL, a connection string, a configuration file or a JSON document. */
function credentialsIn(text: string, depth: number): string[] {
  const json = text.startsWith('{') ? tryParseJson(text) : undefined
  if (json) return credentialsInJson('', json, depth)
  const found = [
    ...[...text.matchAll(USER_AND_PASSWORD)].flatMap(([, user, password = '']) => [password, `${user}:${password}`]),
    ...[...text.matchAll(URL_TOKEN)].map(([, token = '']) => token),
    ...text
      .split('?')
      .flatMap((section) => [...section.matchAll(SETTING)])
      .map(([, name = '', double, single, bare]) => [name, double ?? single ?? bare ?? ''] as const)
      .filter(([name, setting]) => isCredential(name, setting))
      .map(([, setting]) => setting),
  ]
  return found.flatMap((part) => [part, percentDecoded(part)])
}

function credentialsInJson(name: string, value: unknown, depth: number): string[] {
  if (depth > JSON_DEPTH_MAX) return []
  if (typeof value === 'object' && value !== null)
    return Object.entries(value).flatMap(([key, member]) => credentialsInJson(key, member, depth + 1))
  const text = String(value).toWellFormed()
  return isCredential(name, text) ? partsOf(text, depth + 1) : credentialsIn(text, depth + 1)
}

/** Other settings, such as `NODE_ENV=production`, stay readable. */
function isCredential(name: string, value: string): boolean {
  return CREDENTIAL_NAME.test(name) || looksLikeSecret(name, value) || RANDOM_TOKEN.test(value)
}

/** Returns the text unchanged if it is not valid percent-encoding. */
export function percentDecoded(text: string): string {
  return percentDecode(text) ?? text
}

/** Inside a longer text, such as `user:password`, a value has one of three encodings, whose ends depend on the neighbouring bytes. */
function base64Of(text: string): string[] {
  const inner = [0, 1, 2].map((offset) => {
    const bytes = Buffer.from(' '.repeat(offset) + text)
    return bytes.toString('base64').slice(Math.ceil((offset * 4) / 3), Math.floor((bytes.length * 4) / 3))
  })
  const padded = Buffer.from(text).toString('base64')
  const complete = [padded, padded.replaceAll('=', ''), ...inner]
  return [
    ...complete,
    ...complete.map((encoded) => encoded.replaceAll('+', '-').replaceAll('/', '_')),
    ...WRAPPED_LINES.flatMap((line) => inner[0]?.match(line) ?? []),
  ]
}
