import { REDACTED, redactSecrets } from '../../base/secrets/redact-secrets.ts'

const SECRET_NAME =
  /pass(?:word|wd|phrase)|secret|token|authorization|cookie|credential|(?:private|api|recovery|join|master|plot|session|signing|encryption)[-_]?key|webhook|dsn$/i
/** Matches fields that name or count secrets but do not contain a secret value. */
const HARMLESS_NAME =
  /[_-](?:ids?|counts?|ms|names?|paths?|files?|kinds?|status|total|uses)$|[a-z](?:Ids?|Counts?|Ms|Names?|Paths?|Files?|Kinds?|Status|Total|Uses)$/

/** Heuristics for secrets in third-party log lines, in addition to P2P Core's own secret formats. */
const GUESSED_SHAPES: readonly (readonly [RegExp, string])[] = [
  [/\b(bearer|basic)\s+[\w+/=.~-]{8,}/gi, `$1 ${REDACTED}`],
  [
    /\b(pass(?:word|wd)?|secret|token|api[-_]?key|access[-_]?key)(["']?\s*[=:]\s*)(?:"[^"]*"|'[^']*'|[^\s"',;&]{3,})/gi,
    `$1$2${REDACTED}`,
  ],
  [/(https:\/\/[\w.-]+\/(?:services|webhooks?|hooks?)\/)[\w/-]{8,}/gi, `$1${REDACTED}`], // the webhook URL is itself a secret
  [/\b(?:AKIA|ASIA)[A-Z\d]{16}\b/g, REDACTED], // cloud provider and code hosting keys
  [/\b(?:gh[pousr]_\w{20,}|glpat-[\w-]{16,}|xox[abpr]-[\w-]{10,})/g, REDACTED],
]

/** Fields that hold environment variables. All of their values are redacted. */
const ENVIRONMENT_NAME = /^env(?:ironment)?$/i

/**
 * Redacts the values of fields whose names suggest a secret. Also redacts anything that looks like a secret in any string or key. Expects data
 * produced by JSON.parse.
 */
export function redactValue(value: unknown): unknown {
  if (typeof value === 'string') return redactedText(value)
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(redactValue)
  return Object.fromEntries(
    Object.entries(value).map(([name, part]) => {
      const isHidden = isSecret(name, part)
      const shown = ENVIRONMENT_NAME.test(name) ? namesOnly(part) : part
      return [redactedText(name), isHidden ? REDACTED : redactValue(shown)]
    }),
  )
}

function namesOnly(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map((one) => String(one).replace(/=.*$/s, `=${REDACTED}`))
  return Object.fromEntries(Object.keys(value).map((name) => [name, REDACTED]))
}

/** Redacts anything in the text that looks like a secret. */
export function redactedText(text: string): string {
  return GUESSED_SHAPES.reduce((left, [shape, replacement]) => left.replace(shape, replacement), redactSecrets(text))
}

function isSecret(name: string, value: unknown): boolean {
  const isRevealing =
    typeof value === 'string' || typeof value === 'number' || (typeof value === 'object' && value !== null)
  return isRevealing && SECRET_NAME.test(name) && !HARMLESS_NAME.test(name)
}
