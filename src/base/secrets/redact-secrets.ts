/** The placeholder that replaces a secret. */
export const REDACTED = '[redacted]'

/** Patterns of secrets anywhere in a text, each with its replacement. */
const SECRET_SHAPES: readonly (readonly [RegExp, string])[] = [
  [/(?<=[a-z]:\/\/[^\s/:@]{0,128}:)[^\s/@]+(?=@)/gi, REDACTED], // the password of a URL
  [/-----BEGIN [A-Z ]*PRIVATE KEY-----[^]*?(?:-----END [A-Z ]*PRIVATE KEY-----|$)/g, REDACTED],
  [/\beyJ[\w-]{8,}\.eyJ[\w-]{8,}\.[\w-]+/g, REDACTED], // a JSON Web Token
  [/\b(P2P1-\w+)-[\w-]+/g, `$1-${REDACTED}`], // a join token; its first part is public
  [/\bP2PO1-[\w-]+/g, REDACTED], // an operator credential
  [/\bP2PP1-[\w-]+/g, REDACTED], // a service account token
  [/\bP2PR1-[\w-]+\.[\w-]+/g, REDACTED], // a refresh token
  [/\bP2PR(?:-[A-Z\d]{4}){4,}/g, REDACTED], // a recovery key
  [/#(login|invitation)=[\w-]+/g, `#$1=${REDACTED}`], // single-use sign-in and invitation links
]

/** Redacts secrets with a recognisable format: every kind that P2P Core issues, and common third-party formats. */
export function redactSecrets(text: string): string {
  return SECRET_SHAPES.reduce((rest, [shape, replacement]) => rest.replace(shape, replacement), text)
}
