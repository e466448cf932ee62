/* Finds what may be a credential in a setting. It errs on the side of finding one, so use it to withhold a value, and not to act on it. */
import { isPublicName, looksLikeSecret } from '../text/variables.ts'
import { redactSecrets } from './redact-secrets.ts'

/** Stands for a placeholder or a reference to a variable. Each variant of a project fills those with its own values. */
export const REFERENCE = '\uFFFC'
const PLACEHOLDER =
  /\$\{[^{}]*\}|\{\{[^{}]*\}\}|<%.{0,200}?%>|\{(?:url|uses|secret|file|config|volume|port|data|folder|host|instance|git|preview)(?::[^{}\s]*)?\}/g
const DEFAULT_VALUE = /\$\{\w+:?[-=]([^{}]*)\}/g

/** Values that switch a feature on or off, as in `ALLOW_EMPTY_PASSWORD=yes`, and the paths of mounted secrets. */
export const NO_CREDENTIAL = /^(|true|false|yes|no|on|off|null|none|basic|\d{1,5}|\/run\/secrets\/.*)$/i
const NAME_SUFFIX = /_(PROD|PRODUCTION|LIVE|OLD|NEW|V?\d+|B64|BASE64|JSON)$/
const OTHER_SECRET_NAME =
  /(^|_)(PWD|PW|AUTHORIZATION|REQUIREPASS|MASTERAUTH|SECRETS|TOKENS|SALT|PEPPER|BASIC_AUTH|HTTP_AUTH|(DB|SMTP|MAIL|ADMIN|ROOT)PASS(WD)?)$/
/** These name a place in a browser's storage, or a word of a language model. */
const LABEL_NAME = /(^|_)((STORAGE|SESSION|COOKIE)_KEY|(PAD|EOS|BOS|UNK|SEP|MASK)_TOKEN)$/
const LABEL_LENGTH_MAX = 15
/** Most keys are credentials, as `STRIPE_KEY` is. These words name the other kinds. */
const KEY_NAME = /^(?!.*(PUBLIC|PUBLISHABLE|SITE|CACHE|SORT|PARTITION|PRIMARY|ROUTING)_?KEY).+_KEYS?$/
const KEY_VALUE = /^(?!\.{0,2}\/).{8}/
/** The first group of each pattern is a credential, wherever it appears. */
const CREDENTIALS = [
  /:\/\/[^\s/:@]{0,256}:([^\s/@]{1,256})@/g,
  /:\/\/([\w-]{20,256})@(?!\S*sentry)/g,
  /(?<![^\s"'=])\w{1,64}:([^\s/@]{1,256})@(?:tcp|unix)\(/g,
  /(?:password|passwd|\bpwd|secret|token|(?:api|access|account)[-_]?key|\bsig)=["']?([^\s;&"']+)/gi,
  /\bBearer ([\w.~+/=-]{8,})/g,
  /\b((?:[sr]k_live_|whsec_)[\w-]+)/g,
  /\b(?:hooks\.slack\.com\/services|discord(?:app)?\.com\/api\/webhooks|hooks\.zapier\.com\/hooks|hook\.\w+\.make\.com|webhook\.office\.com|hc-ping\.com)\/(\S+)/g,
]

/**
 * Widens {@link looksLikeSecret} with guesses. A wrong guess here only hides a value, whereas there it stores a setting as a secret.
 * @param name a variable, or the path of a setting such as `database.password`
 */
export function mayHoldCredential(name: string, value: string): boolean {
  return looksLikeSecret(name, value) || credentialsIn(variableOf(name), withReferences(value).trim()).length > 0
}

export function withReferences(text: string): string {
  return text.replace(DEFAULT_VALUE, '$1').replace(PLACEHOLDER, REFERENCE)
}

/** Turns `database.apiKey` into `DATABASE_API_KEY`. */
export function variableOf(name: string): string {
  const words = name.replaceAll(/(?<=[a-z])(?=[A-Z])|[\W_]+/g, '_')
  return words.toUpperCase().replace(NAME_SUFFIX, '')
}

export function isCredential(part: string): boolean {
  return !part.includes(REFERENCE) && !NO_CREDENTIAL.test(part)
}

/** @param variable as {@link variableOf} returns it @param text as {@link withReferences} returns it */
export function credentialsIn(variable: string, text: string): string[] {
  const inner = CREDENTIALS.flatMap((pattern) => [...text.matchAll(pattern)].map(([, part = '']) => part))
  if (inner.length > 0) return inner.filter(isCredential)

  if (LABEL_NAME.test(variable) && text.length <= LABEL_LENGTH_MAX) return []

  const hasOtherName = OTHER_SECRET_NAME.test(variable) || (KEY_NAME.test(variable) && KEY_VALUE.test(text))
  const isSecret =
    looksLikeSecret(variable, text) || redactSecrets(text) !== text || (hasOtherName && !isPublicName(variable))
  return isSecret && isCredential(text) ? [text] : []
}
