import { RpcError } from '../errors.ts'
import type { Grant } from '../cluster/identity.ts'

/** User name in tokens that are issued for the operator credential. No real user may have this name. */
export const OPERATOR = 'operator'

/**
 * Minimum length of a password. NIST SP 800-63B-4 section 3.1.1.2 recommends requiring a minimum length rather than particular kinds of
 * character.
 */
const PASSWORD_LENGTH_MIN = 12
/** Maximum length in characters. Longer passwords would only take more time to process. */
const PASSWORD_LENGTH_MAX = 256
/** Minimum number of distinct characters. A password with fewer is probably a simple repeated pattern. */
const DIFFERENT_MIN = 5

/**
 * A user name has up to 63 characters, which may be lower-case letters, digits and `._@-`. These rules allow email addresses and prevent
 * lookalike names.
 */
const USER_NAME = /^[a-z0-9][a-z0-9._@-]{0,62}$/

/** Names that have a special meaning in tokens and the audit log. */
const RESERVED: ReadonlySet<string> = new Set([OPERATOR, 'open', 'anonymous'])

export function isUserName(name: string): boolean {
  return USER_NAME.test(name) && !RESERVED.has(name)
}

/** @throws {RpcError} P2P_AUTH_PASSWORD_WEAK. The message gives the reason but never includes the password. */
export function checkNewPassword(password: string, name: string): void {
  const weak = (why: string): RpcError =>
    new RpcError('P2P_AUTH_PASSWORD_WEAK', `The password ${why}. Choose a different one`)
  const characters = Array.from(password)
  if (characters.length < PASSWORD_LENGTH_MIN) throw weak(`is shorter than ${PASSWORD_LENGTH_MIN} characters`)
  if (characters.length > PASSWORD_LENGTH_MAX) throw weak(`is longer than ${PASSWORD_LENGTH_MAX} characters`)
  if (new Set(characters).size < DIFFERENT_MIN) throw weak(`has fewer than ${DIFFERENT_MIN} different characters`)
  if (name.length >= 4 && password.toLowerCase().includes(name)) throw weak('contains the user name')
}

export const MEMBER_PROJECTS_MAX = 128
/** This many projects are allowed whatever their names. */
const MEMBER_PROJECTS_MIN = 32
const NAME_CHARACTERS_MAX = 2_000

export const MEMBER_PROJECTS_RULE = `at most ${MEMBER_PROJECTS_MAX} projects, and more than ${MEMBER_PROJECTS_MIN} only if their names fit in a cookie: ${NAME_CHARACTERS_MAX} characters, with 3 added to each name and owned projects counted twice`

/** A member's projects travel in the session cookie, which browsers limit to 4 KB. */
export function fitsInSession({ projects = [], views = [], owns = [] }: Omit<Grant, 'role'>): boolean {
  const count = projects.length + views.length
  if (count <= MEMBER_PROJECTS_MIN) return true
  return count <= MEMBER_PROJECTS_MAX && JSON.stringify([...projects, ...views, ...owns]).length <= NAME_CHARACTERS_MAX
}
