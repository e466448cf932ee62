import { AcmeProblem } from './problem.ts'

/** A name in a certificate order: a DNS name (possibly a wildcard) or an IP address (RFC 8738). */
export interface AcmeIdentifier {
  type: 'dns' | 'ip'
  value: string
}

/** Rules for recognising names and addresses. They are passed in, because this folder uses no network library. */
export interface NameRules {
  isHostName: (name: string) => boolean
  /** Returns the canonical form of an IP address, or undefined if the string is not an IP address. */
  canonicalAddress: (text: string) => string | undefined
}

const IDENTIFIERS_MAX = 50
const WILDCARD = '*.'

/**
 * Parses the identifiers of an order, normalising them and removing duplicates.
 * @throws {AcmeProblem} malformed, unsupportedIdentifier, rejectedIdentifier
 */
export function checkedIdentifiers(value: unknown, rules: NameRules): AcmeIdentifier[] {
  if (!Array.isArray(value) || value.length === 0)
    throw new AcmeProblem('malformed', '"identifiers" must be a non-empty array')
  if (value.length > IDENTIFIERS_MAX) {
    throw new AcmeProblem('rejectedIdentifier', `An order can have at most ${IDENTIFIERS_MAX} identifiers`)
  }
  const found = new Map<string, AcmeIdentifier>()
  for (const item of value) {
    const identifier = checkedIdentifier(item, rules)
    found.set(identifierKey(identifier), identifier)
  }
  return [...found.values()]
}

/** Returns a string for comparing identifiers, such as `dns:www.example.test`. Equal identifiers give the same string. */
export function identifierKey({ type, value }: AcmeIdentifier): string {
  return `${type}:${value}`
}

/** Formats identifiers for display, such as `a.test, b.test`. */
export function namesText(identifiers: readonly AcmeIdentifier[]): string {
  return identifiers.map(({ value }) => value).join(', ')
}

export function isWildcard({ type, value }: AcmeIdentifier): boolean {
  return type === 'dns' && value.startsWith(WILDCARD)
}

/** Returns the identifier that a challenge must validate. For a wildcard, this is its base domain (RFC 8555 section 7.1.3). */
export function provedIdentifier(identifier: AcmeIdentifier): AcmeIdentifier {
  return isWildcard(identifier) ? { type: 'dns', value: identifier.value.slice(WILDCARD.length) } : identifier
}

/**
 * Whether any rule matches the identifier. A rule is an exact name or address, or `*.DOMAIN` for all names under a domain. An empty list
 * matches everything.
 */
export function isCovered(identifier: AcmeIdentifier, rules: readonly string[]): boolean {
  if (rules.length === 0) return true
  const { value } = identifier
  return rules.some((rule) => {
    if (!rule.startsWith(WILDCARD)) return value === rule
    const isBelow = provedIdentifier(identifier).value.endsWith(rule.slice(1))
    return identifier.type === 'dns' && (value === rule || isBelow)
  })
}

function checkedIdentifier(item: unknown, rules: NameRules): AcmeIdentifier {
  const { type, value } = (typeof item === 'object' && item !== null ? item : {}) as Record<string, unknown>
  if (typeof type !== 'string' || typeof value !== 'string') {
    throw new AcmeProblem('malformed', 'Each identifier must have string fields "type" and "value"')
  }
  switch (type) {
    case 'dns': {
      const name = value.toLowerCase()
      const plain = name.startsWith(WILDCARD) ? name.slice(WILDCARD.length) : name
      if (rules.isHostName(plain)) return { type, value: name }
      if (rules.canonicalAddress(plain) !== undefined) {
        const message = `${plain} is an IP address, but the client requested it as a DNS name. Use a hostname, or a client that supports identifiers of type ip (RFC 8738)`
        throw new AcmeProblem('rejectedIdentifier', message)
      }
      throw new AcmeProblem(
        'rejectedIdentifier',
        `"${displayText(value)}" is not a valid hostname. Use the ASCII (Punycode) form of the name`,
      )
    }
    case 'ip': {
      const address = rules.canonicalAddress(value)
      if (address !== undefined) return { type, value: address }
      throw new AcmeProblem('malformed', `"${displayText(value)}" is not a valid IP address`)
    }
    default:
      throw new AcmeProblem(
        'unsupportedIdentifier',
        `Unsupported identifier type "${displayText(type)}": expected dns or ip`,
      )
  }
}

function displayText(text: string): string {
  return text.slice(0, 100).replace(/[^\x20-\x7e]/g, '?')
}
