import type { Random } from '../../base/random.ts'
import type { Host, HostChange } from '../contract/gateway-admin.ts'
import type { RequestedHostSettings } from '../contract/host-schemas.ts'
import { formatHost } from '../host-name.ts'
import type { HostTable } from '../host-table.ts'
import { hashPassword } from '../password-hash.ts'

interface InheritedRule {
  rule: 'login' | 'password' | 'pause' | 'allow'
  /** The parent host that has the rule. */
  from: string
}

/** Converts settings to their stored form, where a disabled setting is absent. */
export async function settingsOf(
  provided: Omit<RequestedHostSettings, 'add_deny' | 'remove_deny'>,
  { random }: { random: Random },
): Promise<NonNullable<HostChange['settings']>> {
  const {
    timeout_ms: timeoutMs,
    body_bytes_max: bodyBytesMax,
    strip_prefix: stripPrefix,
    rate_limit: rateLimit,
    password,
    ...rest
  } = provided
  const passwordHash = typeof password === 'string' ? await hashPassword(password, random) : password
  const isOff = (value: unknown): boolean => value === false || (Array.isArray(value) && value.length === 0)
  return Object.fromEntries(
    Object.entries({ ...rest, timeoutMs, bodyBytesMax, stripPrefix, rateLimit, passwordHash })
      .filter(([, value]) => value !== undefined)
      .map(([name, value]) => [name, isOff(value) ? null : value]),
  )
}

/**
 * Returns the access rules that a host inherits from its parent hosts. If several parents have a password, only the closest parent's password
 * applies.
 */
export function inheritedRules(host: Host, table: HostTable): InheritedRule[] {
  const covering = table.covering(host)
  const withPassword = covering.find(({ passwordHash }) => passwordHash !== undefined)
  return covering.flatMap((parent) => {
    const from = formatHost(parent)
    if (from === formatHost(host)) return []
    const has = { login: parent.login, password: parent === withPassword, pause: parent.pause, allow: parent.allow }
    return (['login', 'password', 'pause', 'allow'] as const)
      .filter((rule) => has[rule])
      .map((rule) => ({ rule, from }))
  })
}
